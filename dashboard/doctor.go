package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/wire"
)

// checkTitles holds the display titles that differ from the names of their checks, which scripts match on.
var checkTitles = map[string]string{"Copies": "Replicas", "Room": "Capacity", "Nodes answer": "Node responses"}

// Doctor checks the connection, the streams, their replicas and capacity, and the responses and versions of the nodes.
// It also includes the findings of [State.Complete], each with a suggested fix, and hints. Failed checks come first. The
// report contains no customer data until [Report.RevealCustomerData] is called.
func (i *Inspector) Doctor(ctx context.Context) (*Report, error) {
	r := &Report{Time: time.Now().UTC(), SeenBy: i.node.ID(), Checks: []Check{}}
	check := func(name string, look func(*Check)) {
		c := Check{Name: name, Title: checkTitles[name], Level: "ok"}
		begin := time.Now()
		look(&c)
		c.TookMS = round3(toMillis(time.Since(begin)))
		r.Checks = append(r.Checks, c)
	}
	check("Connection", i.checkConnection)
	if r.Checks[0].Level == "bad" { // the other checks would only time out
		return r, nil
	}
	streams, err := i.readStreams(ctx)
	check("Streams", func(c *Check) { c.checkStreams(streams, err) })
	check("Copies", func(c *Check) { c.checkReplicas(streams, i.readReplication(ctx)) })
	check("Room", func(c *Check) { c.checkCapacity(streams) })
	if r := i.capacity().Read(ctx); r.JobRetention.Effective > 0 {
		check("Job retention", func(c *Check) { c.checkJobRetention(r) })
	}
	if i.node.Self().State != "" {
		check("Write and read", func(c *Check) {
			c.Found = "this node can write to NATS, and its consumers exist"
			if err := i.node.Check(ctx); err != nil && !isOnlyAboutReplicas(err) { // They have a check of their own.
				*c = Check{
					Name: c.Name, Level: "bad", Found: err.Error(), Why: "This node cannot store or cannot receive messages.",
				}
			}
		})
	}
	check("Nodes answer", func(c *Check) { i.checkResponses(ctx, c) })
	check("Versions", func(c *Check) { c.checkVersions(i.node.View().Members) })
	s, err := i.State(ctx)
	if err != nil {
		r.Checks = append(r.Checks, Check{
			Name: "Cluster state", Level: "bad", Found: err.Error(), Why: "Backlogs, dead nodes and dead letters were not checked.",
		})
		r.Checks = sortChecks(r.Checks)
		return r, nil
	}
	s.Complete(0)
	groups := i.groupsForFix(ctx, s.Findings)
	health := append(r.Checks, hintAtSharedKinds(s, i.node.View())...)
	r.Checks = sortChecks(slices.Concat(health, checksOfFindings(s, groups)))
	s.RevealCustomerData()
	r.revealed = sortChecks(slices.Concat(health, checksOfFindings(s, groups)))
	return r, nil
}

// RevealCustomerData makes the checks of r name the keys, lanes, message IDs and errors that they are about.
func (r *Report) RevealCustomerData() {
	if r.revealed != nil {
		r.Checks = r.revealed
	}
}

func checksOfFindings(s *State, groups []Group) (checks []Check) {
	for _, f := range s.Findings {
		checks = append(checks, Check{
			Name: f.Title, Level: f.Level, Found: f.Detail, Fix: suggestFix(f, s, groups),
			Code: f.Code, Node: f.Node, Kind: f.Kind, Cause: f.Cause,
		})
	}
	return checks
}

func sortChecks(checks []Check) []Check {
	rank := map[string]int{"bad": 0, "warn": 1, "ok": 2}
	slices.SortStableFunc(checks, func(a, b Check) int { return rank[a.Level] - rank[b.Level] })
	return checks
}

// groupsForFix returns the groups of dead letters if a finding needs them and they can be read quickly. Without them,
// the suggested fix is only less specific.
func (i *Inspector) groupsForFix(ctx context.Context, findings []Finding) []Group {
	if !slices.ContainsFunc(findings, func(f Finding) bool { return f.Code == "dead_new" }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	groups, _ := i.Groups(ctx)
	return groups
}

// suggestFix returns shell commands that address a finding, preceded by a comment for any manual step.
func suggestFix(f Finding, s *State, groups []Group) string {
	switch f.Code {
	case "nats_away":
		return "nats server check connection\nnats stream report"
	case "node_lost":
		todo := "# Restart the node"
		if s.Nodes[f.Node].Reason == "hung" {
			todo = "# The process is hung: kill and restart it"
		}
		return todo + ". Its metadata may show where it ran:\ncatga nodes " + f.Node
	case "nodes_lost", "no_nodes":
		return "# Restart the nodes.\ncatga nodes"
	case "node_silent":
		return "# The process is hung or overloaded: restart it. Its metadata may show where it runs:\n" +
			"catga nodes " + f.Node
	case "stream_full":
		return suggestCapacityFix(s.FullStreams)
	case "dead_new":
		return suggestDeadLetterFix(f.Since, groups)
	}
	return f.fix
}

// suggestDeadLetterFix returns commands for the largest groups of new dead letters.
func suggestDeadLetterFix(newest time.Time, groups []Group) string {
	const most = 3
	lines := []string{"# Inspect the error, fix the cause, then replay (or delete with catga dead drop):"}
	for _, g := range groups {
		if newest.Sub(g.Last) < recentPeriod && len(lines) < 2*most {
			id := g.ID[:min(len(g.ID), 6)]
			lines = append(lines, "catga dead show "+id, "catga dead replay "+id)
		}
	}
	if len(lines) == 1 {
		lines = append(lines, "catga dead")
	}
	return strings.Join(lines, "\n")
}

func (i *Inspector) checkConnection(c *Check) {
	nc := i.node.Conn()
	rtt, err := nc.RTT()
	if err != nil {
		c.Level, c.Found = "bad", "NATS is unreachable: "+err.Error()+"."
		c.Why, c.Fix = "No messages can be stored, and the other checks cannot run.", "nats server check connection"
		return
	}
	c.Found = fmt.Sprintf("%s, nats-server %s; round trip %s",
		formatCount(max(len(nc.Servers()), 1), "NATS server"), nc.ConnectedServerVersion(), formatDuration(rtt))
}

// streamInfo is the part of a STREAM.INFO response that the checks use.
type streamInfo struct {
	name   string
	Config struct {
		Replicas int   `json:"num_replicas"`
		MaxBytes int64 `json:"max_bytes"`
		MaxMsgs  int64 `json:"max_msgs"`
		Discard  string
		Metadata map[string]string
	}
	State struct {
		Bytes, Messages int64
		LastWrite       time.Time `json:"last_ts"`
	}
	Cluster *struct {
		Name     string
		Leader   string
		Replicas []struct {
			Name             string
			Current, Offline bool
		}
	}
	Error *struct{ Description string }
}

func (i *Inspector) readStreams(ctx context.Context) (all []streamInfo, err error) {
	for l := range wire.Layout() {
		s, failed := i.readStream(ctx, l.Stream)
		if failed != nil && l.OnDemand {
			continue
		} else if failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", s.name, failed))
			continue
		}
		all = append(all, s)
	}
	return all, err
}

// readStream returns the info of a stream. Its name is set even after an error.
func (i *Inspector) readStream(ctx context.Context, stream wire.Stream) (streamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, stateTimeout)
	defer cancel()
	s := streamInfo{name: wire.Cluster(i.node.Cluster()).Stream(stream)}
	if !i.mayReadStream(ctx, stream) {
		return s, natsio.ErrDenied
	}
	reply, err := i.node.Conn().RequestWithContext(ctx, "$JS.API.STREAM.INFO."+s.name, nil)
	if err == nil {
		err = json.Unmarshal(reply.Data, &s)
	}
	if err == nil && s.Error != nil {
		err = errors.New(s.Error.Description)
	}
	return s, err
}

// mayReadStream returns false for a stream that is created on demand and that the NATS user has no permission for.
func (i *Inspector) mayReadStream(ctx context.Context, stream wire.Stream) bool {
	name := wire.Cluster(i.node.Cluster()).Stream(stream)
	_, l, _ := wire.ParseStream(name)
	return !l.OnDemand || access.Allows(ctx, i.node.Conn(), "$JS.API.STREAM.INFO."+name)
}

func (c *Check) checkStreams(all []streamInfo, err error) {
	c.Found = fmt.Sprintf("all %d exist and have a leader", len(all))
	var headless []string
	for _, s := range all {
		if s.Cluster != nil && s.Cluster.Leader == "" {
			headless = append(headless, s.name)
		}
	}
	switch {
	case err != nil:
		c.Level, c.Found = "bad", "Cannot read some streams: "+strings.ReplaceAll(err.Error(), "\n", "; ")+"."
		c.Why, c.Fix = "Their data can be neither read nor written.", "nats stream report"
	case len(headless) > 0:
		c.Level, c.Found = "bad", joinWithAnd(headless)+" have no leader."
		c.Why, c.Fix = "A stream needs a quorum: more than half of its replicas must be up.", "nats stream report"
	}
}

func (i *Inspector) readReplication(ctx context.Context) provision.Replication {
	return provision.ReadReplication(ctx, i.node.Conn(), wire.Cluster(i.node.Cluster()), nil)
}

func (c *Check) checkReplicas(all []streamInfo, replication provision.Replication) {
	var single, behind []string
	copies := 0
	for _, s := range all {
		copies = max(copies, s.Config.Replicas)
		if s.Cluster == nil || s.Cluster.Name == "" {
			continue
		}
		if s.Config.Replicas < 2 {
			single = append(single, s.name)
		}
		for _, r := range s.Cluster.Replicas {
			if !r.Current || r.Offline {
				behind = append(behind, s.name+" on "+r.Name)
			}
		}
	}
	c.Found = formatCount(copies, "replica")
	if copies != 1 {
		c.Found = fmt.Sprintf("%d replicas per stream, all up to date", copies)
	}
	switch fewer := replication.Fewer(); {
	case len(fewer) > 0:
		c.Level, c.Found = "warn", fmt.Sprintf("Most streams have %d replicas, but these have fewer: %s.",
			replication.Usual(), joinWithAnd(truncateList(fewer, 3, "more")))
		c.Why = "They become unavailable, or lose their data, in a failure that the other streams survive."
		c.Fix = fmt.Sprint("catga replicate ", replication.Usual())
	case len(behind) > 0:
		c.Level, c.Found = "warn", "Replicas are offline or lagging: "+joinWithAnd(truncateList(behind, 3, "more"))+"."
		c.Why = "If another NATS server fails, these streams may lose their quorum. " +
			"If the server has run out of storage, the queues that it leads stall until it has space."
		c.Fix = "nats stream report"
	case len(single) > 0:
		c.Level, c.Found = "warn", joinWithAnd(truncateList(single, 3,
			"more"))+" have only one replica, although NATS is clustered."
		c.Why, c.Fix = "If that replica's server fails, work stops until it returns.", "catga replicate 3"
	}
}

func (c *Check) checkCapacity(all []streamInfo) {
	var full, fixes []string
	most := 0.0
	for _, s := range all {
		_, l, _ := wire.ParseStream(s.name)
		usable := s.usableBytes(l.Stream)
		if usable <= 0 {
			continue
		}
		used := float64(s.State.Bytes) / float64(s.Config.MaxBytes)
		most = max(most, used)
		// The streams of jobs have a finding of their own.
		if float64(s.State.Bytes) > nearlyFull*float64(usable) && l.Stream != wire.Waits && l.Stream != wire.Jobs {
			full = append(full, fmt.Sprintf("%s (%.0f %%)", s.name, 100*used))
			fixes = append(fixes, suggestDoubling(s.name, s.Config.MaxBytes))
		}
	}
	c.Found = fmt.Sprintf("the fullest stream uses %.0f %% of its size limit", 100*most)
	if len(full) > 0 {
		c.Level, c.Found = "warn", "Almost full: "+joinWithAnd(full)+"."
		c.Why, c.Fix = "A full stream rejects new messages.", strings.Join(fixes, "\n")
	}
}

func (i *Inspector) checkResponses(ctx context.Context, c *Check) {
	begin := time.Now()
	o, err := i.node.Overview(ctx)
	reports, silent := o.Reports, o.Silent
	if err != nil {
		c.Level, c.Found = "bad", err.Error()
		return
	}
	c.Found = fmt.Sprintf("%d of %d within %s", len(reports), len(reports)+len(silent), formatDuration(time.Since(begin)))
	var old, others []string
	for _, id := range slices.Sorted(maps.Keys(silent)) {
		if errors.Is(silent[id], cluster.ErrNoHandler) {
			old = append(old, id)
		} else {
			others = append(others, id)
		}
	}
	switch {
	case len(others) > 0:
		c.Level, c.Found = "warn", joinWithAnd(truncateList(others, 5, "more"))+" did not respond within a second."
		c.Why = "A hung process is declared dead after 5 s. A slow one is usually short of CPU."
		c.Fix = "# Restart it or give it more CPU. Its metadata may show where it runs:\ncatga nodes " + others[0]
	case len(old) > 0:
		c.Level, c.Found = "warn", joinWithAnd(truncateList(old, 5,
			"more"))+" run an older version of Catga, which reports no statistics."
		c.Why, c.Fix = "Their work is missing from rates and latencies.", "# Upgrade these nodes.\ncatga nodes"
	}
}

// checkVersions warns if the nodes of a service run different versions.
func (c *Check) checkVersions(members []cluster.Member) {
	c.Found = "the nodes of each service run the same version"
	services := map[string]map[string][]string{}
	for _, m := range members {
		if v := m.Metadata["version"]; v != "" {
			s := serviceOf(m)
			if services[s] == nil {
				services[s] = map[string][]string{}
			}
			services[s][v] = append(services[s][v], m.ID)
		}
	}
	var parts []string
	for _, s := range slices.Sorted(maps.Keys(services)) {
		if len(services[s]) < 2 {
			continue
		}
		for _, v := range slices.Sorted(maps.Keys(services[s])) {
			ids := services[s][v]
			verb := " run "
			if len(ids) == 1 {
				verb = " runs "
			}
			parts = append(parts, joinWithAnd(truncateList(ids, 3, "more"))+verb+v)
		}
	}
	if len(parts) > 0 {
		c.Level, c.Found = "warn", joinWithAnd(parts)+"."
		c.Why = "This is normal during a rolling update. If it persists, the update has stalled."
		c.Fix = "# Finish the rolling update.\ncatga nodes"
	}
}

// isOnlyAboutReplicas reports whether an error of Node.Check says nothing except that a stream has too few replicas.
func isOnlyAboutReplicas(err error) bool {
	all, ok := errors.Unwrap(err).(interface{ Unwrap() []error })
	return ok && len(all.Unwrap()) == 1 && errors.Is(err, provision.ErrFewerReplicas)
}
