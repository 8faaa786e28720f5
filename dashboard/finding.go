package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
)

// This file derives totals, the status of each kind and findings from a State. The dashboard and the catga command
// share these functions so that they report the same problems in the same words. The file has no clock and does no
// I/O.

// recentPeriod is how long a dead node or a new dead letter remains a finding.
const recentPeriod = 15 * time.Minute

// maxNamedNodes is the most nodes that a finding lists by name; beyond that, it gives a count.
const maxNamedNodes = 3

const defaultBehind = 10 * time.Second

// Totals aggregates the fields of [Node] and [Kind] over the whole cluster.
type Totals struct {
	Nodes      int     `json:"nodes"`  // including dead nodes, but not those that shut down
	Online     int     `json:"online"` // including nodes that are draining
	PerS       float64 `json:"per_s"`
	FailedPerS float64 `json:"failed_per_s"`
	Running    int     `json:"running"`
	Waiting    int     `json:"waiting"`
	OldestMS   int64   `json:"oldest_ms"`
	Dead       int     `json:"dead"` // dead letters
}

// Finding is a problem that needs attention. A state without findings is healthy, so any condition that makes the data
// unreliable, such as a lost connection to NATS, is itself a finding.
type Finding struct {
	Level  string    `json:"level"` // bad or warn
	Code   string    `json:"code"`  // stable identifier; docs/observability.md lists the values
	Title  string    `json:"title"`
	Detail string    `json:"detail"`
	Since  time.Time `json:"since"`
	Lasts  bool      `json:"lasts,omitempty"` // ongoing since Since, rather than an event at that time
	Node   string    `json:"node,omitempty"`
	Kind   string    `json:"kind,omitempty"`
	Cause  string    `json:"cause,omitempty"`  // why a backlog waits; docs/observability.md lists the values
	Server string    `json:"server,omitempty"` // the name of a NATS server
	JobID  string    `json:"job_id,omitempty"` // a job to look at; set only after State.RevealCustomerData

	fix string // the suggested fix, if it depends on the cause
}

// Complete derives PeriodMS, Totals, Findings and the status of each kind from the other fields of s. A kind is behind
// if its oldest message has waited longer than behind; 0 means 10 s.
func (s *State) Complete(behind time.Duration) {
	s.behind = cmp.Or(behind, defaultBehind)
	s.PeriodMS = max(1000, 5*int64(len(s.Nodes))) // limits the cluster to 200 replies per second
	s.Totals = Totals{}
	t := &s.Totals
	for id, n := range s.Nodes {
		if n.State != "offline" {
			t.Online++
		}
		if n.State != "offline" || isDead(n) {
			t.Nodes++
		}
		n.PerS, n.FailedPerS = round3(n.PerS), round3(n.FailedPerS)
		s.Nodes[id] = n
	}
	for name, k := range s.Kinds {
		k.Status = classifyKind(k, s.evidence.of(name), s.behind)
		k.ArrivingPerS, k.PerS, k.FailedPerS = round3(k.ArrivingPerS), round3(k.PerS), round3(k.FailedPerS)
		k.P50MS, k.P99MS = round3(k.P50MS), round3(k.P99MS)
		s.Kinds[name] = k
		t.PerS, t.FailedPerS = t.PerS+k.PerS, t.FailedPerS+k.FailedPerS
		t.Running, t.Waiting, t.Dead = t.Running+k.Running, t.Waiting+k.Waiting, t.Dead+k.Dead
		t.OldestMS = max(t.OldestMS, k.OldestMS)
	}
	t.PerS, t.FailedPerS = round3(t.PerS), round3(t.FailedPerS)
	s.Findings = collectFindings(s)
}

// RevealCustomerData makes the findings of s name the keys, lanes, message IDs and errors that they are about. By default
// they do not, so that a State can be shown to any viewer. It may be called before or after [State.Complete].
func (s *State) RevealCustomerData() {
	if s.revealed = true; s.Findings != nil {
		s.Findings = collectFindings(s)
	}
}

func isDead(n Node) bool {
	return n.State == "offline" && n.Reason != "left" && n.Reason != "closed" && n.Reason != reasonRetired
}

func classifyKind(k Kind, e kindEvidence, behind time.Duration) string {
	switch {
	case k.Waiting > 0 && k.Nodes == 0:
		return "stuck"
	case e.pause != nil, k.Nodes > 0 && k.Paused == k.Nodes:
		return "paused"
	case k.OldestMS > behind.Milliseconds():
		return "behind"
	case e.isFailing, e.hasFailingJobs:
		return "failing"
	case k.PerS == 0 && k.Waiting == 0 && k.Running == 0 && k.Retrying == 0 && k.Suspended == 0:
		return "idle"
	}
	return "ok"
}

func collectFindings(s *State) []Finding {
	out := []Finding{}
	if o := s.outage; o != nil {
		out = append(out, Finding{Level: "bad", Code: o.Code, Title: o.Title, Detail: o.Detail, Since: s.StaleSince, Lasts: true, fix: o.Fix})
	}
	if !s.StaleSince.IsZero() {
		out = append(out, Finding{
			Level: "bad", Code: "nats_away", Title: "NATS is unreachable", Since: s.StaleSince, Lasts: true,
			Detail: s.SeenBy + " cannot reach NATS, or JetStream has no quorum, so no messages can be stored. " +
				"The data shown is stale, and no node is declared dead during the outage.",
		})
	}
	// Causes come before their effects: the failures of NATS, and then those of nodes.
	out = append(out, serverFindings(s)...)
	out = append(out, outageFindings(s)...)
	out = append(out, divergenceFindings(s)...)
	out = append(out, replicaFindings(s)...)
	out = append(out, nodeFindings(s)...)
	if s.Totals.Online == 0 {
		since := s.evidence.lastDeparture(func(cluster.Member) bool { return true })
		out = append(out, Finding{
			Level: "bad", Code: "no_nodes", Title: "No node is up", Since: cmp.Or(since, s.Time), Lasts: !since.IsZero(),
			Detail: "Messages wait until a node joins.",
		})
	}
	out = append(out, capacityFindings(s)...)
	out = append(out, backupFindings(s)...)
	out = append(out, groupFindings(s)...)
	out = append(out, incidentFindings(s)...)
	out = append(out, spreadFindings(s)...)
	backlogs := kindFindings(s)
	out = append(out, failureFindings(s, backlogs)...)
	out = append(out, backlogs...)
	out = append(out, pauseFindings(s)...)
	out = append(out, flowFindings(s)...)
	out = append(out, deadLetterFindings(s)...)
	slices.SortStableFunc(out, func(a, b Finding) int { return strings.Compare(a.Level, b.Level) })
	return out
}

// describeFailure turns the reason for which a node was declared dead into a phrase that follows its ID.
func describeFailure(reason string) string {
	switch reason {
	case "crashed":
		return "crashed"
	case "hung":
		return "stopped responding"
	case "replaced":
		return "restarted without a graceful shutdown"
	}
	return "was declared dead"
}

func nodeFindings(s *State) (out []Finding) {
	ids := []string{}
	for _, id := range slices.Sorted(maps.Keys(s.Nodes)) {
		n := s.Nodes[id]
		if n.State != "offline" && n.SilentMS > 0 {
			out = append(out, Finding{
				Level: "warn", Code: "node_silent", Title: id + " is not responding",
				Since: s.Time.Add(-time.Duration(n.SilentMS) * time.Millisecond), Lasts: true,
				Detail: "It will be declared dead after 5 seconds without a response.", Node: id,
			})
		}
		if isDead(n) && (s.Time.Sub(n.Ended) < recentPeriod || n.Mail > 0) {
			ids = append(ids, id)
		}
	}
	slices.SortStableFunc(ids, func(a, b string) int { return s.Nodes[b].Ended.Compare(s.Nodes[a].Ended) })
	if len(ids) > 2 {
		return append(out, summarizeDeadNodes(s, ids))
	}
	for _, id := range ids {
		n := s.Nodes[id]
		var detail []string
		if n.NoticedMS > 0 {
			detail = append(detail, "Detected after "+formatDuration(time.Duration(n.NoticedMS)*time.Millisecond)+".")
		}
		if total := sumCounts(n.Moved); total > 0 {
			detail = append(detail, formatCount(total, "message")+" failed over to "+formatDestinations(n.Moved)+".")
		}
		if n.Mail > 0 {
			detail = append(detail, fmt.Sprintf("Its mailbox holds %s until it rejoins or is retired.", formatCount(n.Mail, "message")))
		}
		out = append(out, Finding{
			Level: levelOfLoss(s, id), Code: "node_lost", Title: id + " " + describeFailure(n.Reason),
			Detail: strings.Join(detail, " "), Since: n.Ended, Node: id,
		})
	}
	return out
}

// levelOfLoss returns the level of the finding about dead nodes. If they have left the cluster without a node or a
// backlog without a handler, it is as severe as those findings, and is therefore listed before them.
func levelOfLoss(s *State, ids ...string) string {
	if s.Totals.Online == 0 {
		return "bad"
	}
	for _, m := range s.evidence.offlineMembers() {
		isStuck := func(kind string) bool { return s.Kinds[kind].Status == "stuck" }
		if slices.Contains(ids, m.ID) && slices.ContainsFunc(m.Kinds, isStuck) {
			return "bad"
		}
	}
	return "warn"
}

func summarizeDeadNodes(s *State, ids []string) Finding {
	moved := 0
	for _, id := range ids {
		moved += sumCounts(s.Nodes[id].Moved)
	}
	detail := joinWithAnd(truncateList(ids, 3, "more")) + "."
	if moved > 0 {
		detail += " " + formatCount(moved, "message") + " failed over to other nodes."
	}
	return Finding{
		Level: levelOfLoss(s, ids...), Code: "nodes_lost", Title: fmt.Sprintf("%d nodes were declared dead", len(ids)),
		Detail: detail, Since: s.Nodes[ids[0]].Ended,
	}
}

func kindFindings(s *State) (out []Finding) {
	names := slices.SortedFunc(maps.Keys(s.Kinds), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.Kinds[b].OldestMS, s.Kinds[a].OldestMS), strings.Compare(a, b))
	})
	for _, name := range names {
		if f, ok := diagnoseKind(s, name); ok {
			out = append(out, f)
		}
	}
	return out
}

// deadLetterFindings omits the errors, because they can quote data that not every viewer may see.
func deadLetterFindings(s *State) []Finding {
	total, newest, parts := 0, time.Time{}, []string{}
	for _, name := range slices.SortedFunc(maps.Keys(s.Kinds), func(a, b string) int {
		return cmp.Or(s.Kinds[b].DeadNew-s.Kinds[a].DeadNew, strings.Compare(a, b))
	}) {
		if k := s.Kinds[name]; k.DeadNew > 0 {
			total += k.DeadNew
			parts = append(parts, formatThousands(k.DeadNew)+" of "+name)
			if k.DeadLast.After(newest) {
				newest = k.DeadLast
			}
		}
	}
	if total == 0 {
		return nil
	}
	return []Finding{{
		Level: "warn", Code: "dead_new", Title: formatCount(total, "new dead letter"),
		Detail: "Failed permanently: " + joinWithAnd(truncateList(parts, 3, "other kind")) + ".", Since: newest,
	}}
}
