package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/replicas"
)

// This file has no clock and does no I/O.

// Server describes a NATS server. Its figures cover the streams and buckets of this cluster, because NATS shows the total
// usage and the storage limit of a server only to the system account.
type Server struct {
	// Name is the server's name, or its peer ID if it has been down since the other servers started.
	Name string `json:"name"`
	// State is up, lagging, stalled, down or unknown. A stalled server is running but has stopped replicating, usually because
	// its disk is full or hangs. Without the permission to publish to $SYS.REQ.ACCOUNT.PING.STATZ, it can appear to be down.
	// While the streams cannot be read, no server counts as up, and Leads and Current are 0.
	State string `json:"state"`
	// Version is the version of nats-server. It is empty if the server is down, and needs the same permission.
	Version       string `json:"version,omitempty"`
	Leads         int    `json:"leads"`          // streams of which it is the leader
	Replicas      int    `json:"replicas"`       // streams that are assigned to it
	Current       int    `json:"current"`        // how many of those are up to date on it
	Bytes         int64  `json:"bytes"`          // the size of those streams
	ReservedBytes int64  `json:"reserved_bytes"` // the sum of their size limits
}

const serverUnknown replicas.ServerState = "unknown"

// recommendedReplicas is the smallest number of replicas that survives the failure of a server.
const recommendedReplicas = 3

// maxReplicas is the most that JetStream supports. They survive the failure of two servers.
const maxReplicas = 5

// addServers adds the servers of the latest outlook to s.
func (i *Inspector) addServers(s *State) {
	r := s.evidence.storage().replication
	s.ToleratedFailures = r.Tolerates
	degradedSince := s.Time
	for _, one := range r.Servers {
		state := one.State
		if s.evidence.all().FailingServers[one.Name] != "" { // Its own process knows that before the other servers do.
			state = replicas.Stalled
		}
		s.Servers = append(s.Servers, Server{
			Name: one.Name, State: string(state), Version: one.Version,
			Leads: one.Leads, Replicas: one.Replicas, Current: one.Current, Bytes: one.Bytes, ReservedBytes: one.Reserved,
		})
		since := i.trackCondition("server "+one.Name, one.State != replicas.Up, i.outlook.at.Add(-one.Silence))
		degradedSince = earliest(degradedSince, since)
	}
	i.trackCondition("missing servers", len(r.Servers) < r.Size.Configured, s.Time)
	underreplicated, _ := findUnderreplicated(r)
	i.trackCondition("degraded", len(describeDegraded(r)) > 0, degradedSince)
	i.trackCondition("underreplicated", len(underreplicated) > 0, s.Time)
}

// forgetServerHealth replaces what a stale state says about the health of its servers with what an outage proves. The outage
// may be nil.
func forgetServerHealth(s *State, outage *capacity.Outage) {
	s.ToleratedFailures = 0
	for n, one := range s.Servers {
		state := serverUnknown
		switch {
		case outage == nil:
		case slices.Contains(outage.Missing, one.Name):
			state = replicas.Down
		case outage.Server == one.Name:
			state = replicas.Stalled
		}
		s.Servers[n] = Server{
			Name: one.Name, State: string(state), Replicas: one.Replicas, Bytes: one.Bytes, ReservedBytes: one.ReservedBytes,
		}
	}
}

// serverFindings reports the servers that are not healthy.
func serverFindings(s *State) (out []Finding) {
	r := s.evidence.storage().replication
	risk := "The cluster would not survive the failure of another server."
	if r.Tolerates > 0 {
		risk = "The cluster would survive " + formatCount(r.Tolerates, "more server failure") + "."
	}
	failing := s.evidence.all().FailingServers
	for _, name := range slices.Sorted(maps.Keys(failing)) {
		out = append(out, describeFailingServer(s, name, failing[name]))
	}
	for _, server := range r.Servers {
		if failing[server.Name] != "" {
			continue
		}
		f := Finding{Level: "bad", Server: server.Name, Since: s.evidence.since("server " + server.Name), Lasts: true}
		switch server.State {
		case replicas.Up:
			continue
		case replicas.Down:
			f.Code, f.Title = codeServerDown, "is down"
			f.Detail = "The other servers get no response from it."
			f.fix = "# Start it, or check its network and storage. If its disk is lost, start a server with the same name and an\n" +
				"# empty directory. Only if the replacement has another name, remove the lost server afterwards.\n" +
				capacity.SuggestRemoval(r.NeedsOperator, server.Name)
		case replicas.Stalled:
			f.Code, f.Title = codeServerStalled, "is full or stalled"
			f.Detail = "It is running but not replicating. Unless it has only just started, its storage is full or hangs."
			f.fix = "# Check its log and its disk. If it is full, free some space or raise its storage limit, and restart it.\ncatga servers"
		case replicas.Lagging:
			f.Level = "warn"
			f.Code, f.Title = codeServerLagging, "is lagging"
			f.Detail = fmt.Sprintf("It is behind in %d of %s.", server.Replicas-server.Current, formatCount(server.Replicas, "stream"))
			f.fix = "# Stop no other server until it has caught up. If it does not, check its log, disk, CPU and network.\ncatga servers"
		}
		f.Title = "NATS server " + server.Name + " " + f.Title
		f.Detail += " " + risk
		out = append(out, f)
	}
	if len(r.Servers) < r.Size.Configured {
		out = append(out, describeMissingServers(r, s.evidence.since("missing servers"), risk))
	}
	return out
}

// describeMissingServers reports the embedded servers that the configuration has, and that neither run nor hold a replica.
func describeMissingServers(r capacity.Replication, since time.Time, risk string) Finding {
	f := Finding{
		Level: "warn", Code: codeServerMissing, Since: since, Lasts: true,
		Title:  fmt.Sprintf("The cluster has %d of its %d NATS servers", len(r.Servers), r.Size.Configured),
		Detail: risk,
		fix: "# Start the missing servers, and check their CATGA_NAME: a copy with a misspelled name runs as a client.\n" +
			"# If you have shrunk the cluster, update CATGA_PEERS or CATGA_SERVERS on the remaining servers.\ncatga servers",
	}
	if len(r.Size.Missing) > 0 {
		f.Detail = "Listed as peers but not running: " + joinWithAnd(r.Size.Missing) + ". " + risk
	}
	return f
}

// describeFailingServer reports an embedded server whose own process knows why it has stopped writing.
func describeFailingServer(s *State, name, failure string) Finding {
	return Finding{
		Level: "bad", Code: codeServerStalled, Server: name,
		Since: cmp.Or(s.evidence.since("server "+name), s.Time), Lasts: true,
		Title:  "NATS server " + name + " cannot write",
		Detail: "Its process reports: " + failure + ".",
		fix:    "# Remove the cause. The server then stops by itself, so that its supervisor restarts it.\ncatga servers",
	}
}

// replicaFindings reports the streams that have, or are configured with, too few replicas.
func replicaFindings(s *State) (out []Finding) {
	r := s.evidence.storage().replication
	if degraded := describeDegraded(r); len(degraded) > 0 {
		out = append(out, Finding{
			Level: "warn", Code: codeStreamDegraded, Since: s.evidence.since("degraded"), Lasts: true,
			Title: "Replicas are missing or behind in " + formatCount(len(degraded), "stream"),
			Detail: "Up-to-date replicas: " + joinWithAnd(truncateList(degraded, 2, "more")) +
				". A stream keeps working while most of its replicas are up to date.",
			fix: "# Repair the servers that are not up, or add a server if one was removed:\ncatga servers",
		})
	}
	if names, wanted := findUnderreplicated(r); len(names) > 0 {
		out = append(out, Finding{
			Level: "warn", Code: codeStreamUnderreplicated, Since: s.evidence.since("underreplicated"), Lasts: true,
			Title: fmt.Sprintf("Fewer than %d replicas configured in %s", wanted, formatCount(len(names), "stream")),
			Detail: joinWithAnd(truncateList(names, 3, "more")) +
				" can become unavailable, or lose data, in a failure that more replicas would survive.",
			fix: fmt.Sprint("catga replicate ", wanted),
		})
	}
	return out
}

// describeDegraded lists the streams that have fewer current replicas than they are configured with.
func describeDegraded(r capacity.Replication) (streams []string) {
	for _, s := range r.Streams {
		if s.Current < s.Wanted {
			streams = append(streams, fmt.Sprintf("%s (%d of %d)", s.NATSName, s.Current, s.Wanted))
		}
	}
	return streams
}

// findUnderreplicated returns the streams that are configured with fewer replicas than most others, or with only one
// although there are enough servers. wanted is the number that they should have.
func findUnderreplicated(r capacity.Replication) (names []string, wanted int) {
	configured := provision.Replication{}
	for _, s := range r.Streams {
		configured[s.NATSName] = s.Wanted
	}
	wanted = configured.Usual()
	if wanted == 1 && len(r.Servers) >= recommendedReplicas {
		wanted = recommendedReplicas
	}
	for _, s := range r.Streams {
		if s.Wanted < wanted {
			names = append(names, s.NATSName)
		}
	}
	return names, wanted
}
