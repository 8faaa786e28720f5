package dashboard

import (
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// hintAtPowerFailures names the streams in which a power failure can destroy old values. Only replicas, or an embedded server
// that syncs every write, prevent that. metadata is that of the connected server.
func hintAtPowerFailures(streams []capacity.ReplicaSet, metadata map[string]string) []Check {
	var exposed []string
	for _, s := range streams {
		_, layout, _ := wire.ParseStream(s.NATSName)
		holdsValues := layout.Stream == wire.Jobs || wire.IsStateStream(s.NATSName)
		if holdsValues && s.Wanted == 1 {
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
	switch interval := metadata[wire.MetadataSyncInterval]; {
	case interval != "":
		c.Why = "The only replica is on a server that syncs every " + interval + ". " +
			"It can delete an old value before the new one is on disk."
		c.Fix = "# Remove CATGA_SYNC_EVERY (Config.SyncEvery), and restart the server."
	case !wire.IsEmbeddedServer(metadata):
		c.Why = "The only replica is on a separate nats-server. During a transaction or a batch of jobs, it can delete an old " +
			"value before the new one is on disk, even with sync_interval: always."
		c.Fix = "# Use three replicas, or run the server with catga serve, which repairs that when it starts."
	default:
		return nil
	}
	return []Check{c}
}
