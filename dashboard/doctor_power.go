package dashboard

import (
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// hintAtPowerFailures names the streams in which a power failure can destroy old values. metadata is that of the connected
// server. A separate server does not reveal whether it syncs every write, but transactions are exposed there even if it does.
func hintAtPowerFailures(streams []capacity.ReplicaSet, metadata map[string]string) []Check {
	interval := metadata[wire.MetadataSyncInterval]
	var exposed []string
	for _, s := range streams {
		_, layout, _ := wire.ParseStream(s.NATSName)
		exposesJobs := layout.Stream == wire.Jobs && interval != ""
		if s.Wanted == 1 && (exposesJobs || wire.IsStateStream(s.NATSName)) {
			exposed = append(exposed, s.Name)
		}
	}
	if len(exposed) == 0 {
		return nil
	}

	c := Check{
		Name: "Power failures", Level: "ok",
		Found: "A power failure can destroy data of any age in " + joinWithAnd(truncateList(exposed, 5, "more")) + ".",
	}
	switch {
	case interval != "":
		c.Why = "The only replica is on a server that syncs every " + interval + ". " +
			"It can delete an old value before the new one is on disk."
		c.Fix = "# Remove CATGA_SYNC_EVERY (Config.SyncEvery), and restart the server."
	case !wire.IsEmbeddedServer(metadata):
		c.Why = "The only replica is on a separate nats-server. During a transaction, it can delete an old " +
			"value before the new one is on disk, even with sync_interval: always."
		c.Fix = "# Use three replicas, or run the server with catga serve, which repairs that when it starts."
	default:
		return nil
	}
	return []Check{c}
}
