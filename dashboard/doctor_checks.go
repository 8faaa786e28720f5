package dashboard

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/wire"
)

// This file presents the findings of a State as the doctor's checks, and makes no judgment of its own. It has no clock
// and does no I/O.

// namedCheck is a check with a stable name. It passes unless there is a finding whose type names it.
type namedCheck struct {
	name, title string
	passed      Check // its texts if it passes; without any, it does not apply
}

func listNamedChecks(s *State) []namedCheck {
	return []namedCheck{
		{checkStreams, "", describeStreams(s)},
		{checkServers, "", describeServers(s)},
		{checkReplicas, "Replicas", describeReplicas(s)},
		{checkCapacity, "Capacity", describeCapacity(s)},
		{checkRetention, "", describeJobRetention(s)},
		{checkBackups, "", describeBackups(s)},
		{checkResponses, "Node responses", describeResponses(s)},
	}
}

// checksOfFindings returns a failed check for each finding, and the named checks that have passed.
func checksOfFindings(s *State, groups []Group) (checks []Check) {
	for _, f := range s.Findings {
		checks = append(checks, Check{
			Name: f.Title, Level: f.Level, Found: f.Detail, Fix: suggestFix(f, groups),
			Code: f.Code, Role: f.Role, Node: f.Node, Kind: f.Kind, Cause: f.Cause, Server: f.Server, EffectOf: f.EffectOf,
		})
	}
	for _, named := range listNamedChecks(s) {
		at := slices.IndexFunc(s.Findings, func(f Finding) bool { return lookUpType(f.Code).check == named.name })
		if at >= 0 {
			checks[at].Name, checks[at].Title = named.name, s.Findings[at].Title
		} else if c := named.passed; c.Found != "" && s.StaleSince.IsZero() {
			c.Name, c.Title = named.name, named.title
			c.Level = "ok"
			checks = append(checks, c)
		}
	}
	return checks
}

func describeStreams(s *State) Check {
	return Check{Found: fmt.Sprintf("all %d exist and have a leader", len(s.evidence.storage().replication.Streams))}
}

// describeServers returns a hint if the cluster has surplus servers, or could survive more failures with the servers that it
// has, or with one more.
func describeServers(s *State) Check {
	c := Check{Found: fmt.Sprintf("%s up, of which %d can fail", formatCount(len(s.Servers), "NATS server"), s.ToleratedFailures)}
	r := s.evidence.storage().replication
	hasFewer := slices.ContainsFunc(r.Streams, func(set capacity.ReplicaSet) bool { return set.Wanted < maxReplicas })
	switch {
	case len(r.Size.Surplus) > 0:
		c.Why = fmt.Sprintf("The cluster is configured for %d servers. Surplus: %s. A server keeps its vote after it has stopped, "+
			"so scaling in can lose the quorum.", r.Size.Configured, joinWithAnd(r.Size.Surplus))
		c.Fix = "# To keep them, add them to CATGA_PEERS, or raise CATGA_SERVERS. If one is a replacement, remove the server that it\n" +
			"# replaces instead. Otherwise stop and remove one at a time, and delete its directory.\n" +
			capacity.SuggestRemoval(r.NeedsOperator, r.Size.Surplus[len(r.Size.Surplus)-1])
	case len(s.Servers) == maxReplicas-1:
		c.Why = "Four servers survive no more failures than three."
		c.Fix = "# Start a fifth server, and run catga doctor again.\ncatga servers"
	case len(s.Servers) >= maxReplicas && hasFewer:
		c.Why = "A stream keeps its number of replicas when servers are added, and needs five to survive the failure of two."
		c.Fix = fmt.Sprint("# This copies every stream to five servers. Afterwards, list all servers in the Peers of each, and in the URL\n",
			"# of the nodes, so that any of them can restart while two are down.\ncatga replicate ", maxReplicas)
	}
	return c
}

func describeReplicas(s *State) Check {
	if o := s.evidence.storage(); len(o.unavailable)+len(o.unanswered) > 0 { // Only a leader reports on the replicas.
		return Check{}
	}
	_, replicas := findUnderreplicated(s.evidence.storage().replication)
	return Check{Found: formatCount(replicas, "replica") + " per stream, all up to date"}
}

func describeCapacity(s *State) Check {
	most := 0.0
	for l := range wire.Layout() {
		if info := s.evidence.stream(l.Stream); info.usableBytes(l.Stream) > 0 {
			most = max(most, float64(info.State.Bytes)/float64(info.Config.MaxBytes))
		}
	}
	return Check{Found: fmt.Sprintf("the fullest stream uses %.0f %% of its size limit", 100*most)}
}

// describeResponses returns a hint if some members do not use this library, and so report no statistics.
func describeResponses(s *State) Check {
	o := s.evidence.all()
	foreign := slices.DeleteFunc(slices.Sorted(maps.Keys(o.Silent)), func(id string) bool {
		return !errors.Is(o.Silent[id], cluster.ErrNoHandler)
	})
	if len(foreign) == 0 {
		return Check{Found: formatCount(len(o.Reports), "node") + " responded within a second"}
	}
	return Check{
		Found: joinWithAnd(truncateList(foreign, 5, "more")) + " report no statistics, as members without the Go library do.",
		Why:   "Their work is missing from rates and latencies.",
		Fix:   "# Monitor these members separately.\ncatga nodes",
	}
}

// hintAtUnsearchedJobs admits that the findings may lack a stuck job.
func hintAtUnsearchedJobs(s *State) []Check {
	if s.evidence.stream(wire.Jobs).State.Messages == 0 || s.evidence.audited == 1 {
		return nil
	}
	return []Check{{
		Name: "Job records", Level: "ok",
		Found: fmt.Sprintf("Only the newest %.0f %% of the jobs have been searched for failed undos and unread signals.", 100*s.evidence.audited),
		Why:   "The bucket is large or slow, or this NATS user may not read it. A dashboard or a metrics endpoint continues the search.",
		Fix:   "# This lists the failed jobs, however long that takes:\ncatga jobs --state failed",
	}}
}

// hintAtOldDeadLetters points at the dead letters that are no finding any more.
func hintAtOldDeadLetters(s *State) []Check {
	old := 0
	for _, k := range s.Kinds {
		old += k.Dead - k.DeadNew
	}
	if old == 0 {
		return nil
	}
	return []Check{{
		Name: "Dead letters", Level: "ok", Found: formatCount(old, "dead letter") + " from more than 15 minutes ago.",
		Why: "Their work has not been done.", Fix: "# Replay or drop them.\ncatga dead",
	}}
}

// accountFix mentions the backup because an existing cluster would find no streams in a new account.
const accountFix = `# Connect the nodes as users of a named account that may publish to ` + wire.ConnectionsSubject + `.
# Streams belong to an account, so move an existing cluster with catga backup and catga restore. In nats.conf:
#   accounts { app { jetstream: enabled, users: [{user: app, password: $APP_PASSWORD}] } }`

// adviseOnExitProof returns the fix for the reason that a node has given. Nodes of all releases report it as text.
func adviseOnExitProof(reason string) string {
	fix := "# Let the nodes reach the client ports of the servers over TCP, without NAT, a proxy or a custom dialer."
	switch {
	case strings.Contains(reason, "knows no peer"):
		fix = "# Set CATGA_ADDR=:4222 on all servers, and check that they are running."
	case strings.Contains(reason, "max_connections"):
		fix = "# Raise max_connections of the servers or the account."
	case strings.Contains(reason, "NATS user"), strings.Contains(reason, "permissions"):
		fix = accountFix
	}
	return fix + "\n# Otherwise, you can shorten Config.Lease."
}

// hintAtExitProof names the nodes whose locks and tasks wait for their leases even after a crash.
func hintAtExitProof(s *State) []Check {
	reasons := s.evidence.all().NoExitProof
	ids := slices.Sorted(maps.Keys(reasons))
	if len(ids) == 0 {
		return nil
	}
	return []Check{{
		Name: "Proof of exit", Level: "ok",
		Found: "NATS cannot prove an exit of " + joinWithAnd(truncateList(ids, maxNamedNodes, "more")) + ": " + reasons[ids[0]] + ".",
		Why:   "After a crash, locks, leaders, tasks and keys fail over only when the lease is over, by default after 12 s.",
		Fix:   adviseOnExitProof(reasons[ids[0]]),
	}}
}
