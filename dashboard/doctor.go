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
	"github.com/catga/catga-go/internal/wire"
)

// Doctor implements Source. It checks what the other pages do not show, and says for each finding what to do.
func (i *Inspector) Doctor(ctx context.Context) (*Report, error) {
	r := &Report{Time: time.Now().UTC(), SeenBy: i.node.ID(), Checks: []Check{}}
	check := func(name string, look func(*Check)) {
		c := Check{Name: name, Level: "ok"}
		begin := time.Now()
		look(&c)
		c.TookMS = round3(ms(time.Since(begin)))
		r.Checks = append(r.Checks, c)
	}
	check("Connection", i.checkConnection)
	if r.Checks[0].Level == "bad" { // the others would only wait
		return r, nil
	}
	streams, err := i.streams(ctx)
	check("Streams", func(c *Check) { c.streams(streams, err) })
	check("Copies", func(c *Check) { c.copies(streams) })
	check("Room", func(c *Check) { c.room(streams) })
	if i.node.Self().State != "" {
		check("Write and read", func(c *Check) {
			c.Found = "this node has written to NATS, and its consumers exist"
			if err := i.node.Check(ctx); err != nil {
				*c = Check{Name: c.Name, Level: "bad", Found: err.Error(), Why: "Messages cannot be stored, or this node gets none."}
			}
		})
	}
	check("Nodes answer", func(c *Check) { i.checkAnswers(ctx, c) })
	check("Versions", func(c *Check) { c.versions(i.node.View().Members) })
	if s, err := i.State(ctx); err == nil {
		s.Complete(0)
		groups, _ := i.Groups(ctx) // without them, the fix is less exact
		for _, f := range s.Findings {
			r.Checks = append(r.Checks, Check{Name: f.Title, Level: f.Level, Found: f.Detail, Fix: fixOf(f, s, groups), Code: f.Code, Node: f.Node, Kind: f.Kind})
		}
	}
	rank := map[string]int{"bad": 0, "warn": 1, "ok": 2}
	slices.SortStableFunc(r.Checks, func(a, b Check) int { return rank[a.Level] - rank[b.Level] })
	return r, nil
}

// fixOf returns what mends a finding: commands to copy, after a comment that says what only people can do.
func fixOf(f Finding, s *State, groups []Group) string {
	switch f.Code {
	case "nats_away":
		return "nats server check connection"
	case "node_lost":
		todo := "# start it again"
		if s.Nodes[f.Node].Reason == "hung" {
			todo = "# its process stands still: end it, and start it again"
		}
		return todo + ". Its metadata may tell where it ran:\ncatga nodes " + f.Node
	case "nodes_lost", "no_nodes":
		return "# start them again\ncatga nodes"
	case "node_silent":
		return "# restart its process: it stands still or is overloaded. Its metadata may tell where it runs:\ncatga nodes " + f.Node
	case "kind_behind":
		if s.Kinds[f.Kind].Paused > 0 {
			return "catga resume " + f.Kind
		}
		return "# start another node that handles " + f.Kind + ", or see whether one is slower than the others:\ncatga work " + f.Kind
	case "kind_stuck":
		return "# start a node that handles " + f.Kind + "; then its messages run. This lists the nodes that were lost:\ncatga nodes"
	case "kind_paused":
		return "catga resume " + f.Kind
	case "dead_new":
		return fixDead(f.Since, groups)
	}
	return ""
}

// fixDead returns the commands for the groups of new dead letters, the largest first.
func fixDead(newest time.Time, groups []Group) string {
	const most = 3
	lines := []string{"# read the reason, mend the handler, then replay them (or: catga dead drop)"}
	for _, g := range groups {
		if newest.Sub(g.Last) < recently && len(lines) < 2*most {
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
		c.Level, c.Found = "bad", "NATS does not answer: "+err.Error()+"."
		c.Why, c.Fix = "No message can be stored, and the other checks cannot run.", "nats server check connection"
		return
	}
	c.Found = fmt.Sprintf("%s, nats-server %s; round trip %s", count(max(len(nc.Servers()), 1), "NATS server"), nc.ConnectedServerVersion(), short(rtt))
}

// stream is what a check needs of the answer to STREAM.INFO.
type stream struct {
	name   string
	Config struct {
		Replicas int   `json:"num_replicas"`
		MaxBytes int64 `json:"max_bytes"`
	}
	State   struct{ Bytes int64 }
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

func (i *Inspector) streams(ctx context.Context) (all []stream, err error) {
	for l := range wire.Layout() {
		if l.OnDemand {
			continue
		}
		name := wire.Cluster(i.node.Cluster()).Stream(l.Stream)
		ctx, cancel := context.WithTimeout(ctx, stateLimit)
		s := stream{name: name}
		reply, failed := i.node.Conn().RequestWithContext(ctx, "$JS.API.STREAM.INFO."+name, nil)
		cancel()
		if failed == nil {
			failed = json.Unmarshal(reply.Data, &s)
		}
		if failed == nil && s.Error != nil {
			failed = errors.New(s.Error.Description)
		}
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", name, failed))
			continue
		}
		all = append(all, s)
	}
	return all, err
}

func (c *Check) streams(all []stream, err error) {
	c.Found = fmt.Sprintf("all %d exist and have a leader", len(all))
	var headless []string
	for _, s := range all {
		if s.Cluster != nil && s.Cluster.Leader == "" {
			headless = append(headless, s.name)
		}
	}
	switch {
	case err != nil:
		c.Level, c.Found = "bad", "Some cannot be read: "+strings.ReplaceAll(err.Error(), "\n", "; ")+"."
		c.Why, c.Fix = "What they hold cannot be read or written.", "nats stream report"
	case len(headless) > 0:
		c.Level, c.Found = "bad", list(headless)+" have no leader."
		c.Why, c.Fix = "More than half of the NATS servers that have a copy must run.", "nats stream report"
	}
}

func (c *Check) copies(all []stream) {
	var single, behind, fixes []string
	copies := 0
	for _, s := range all {
		copies = max(copies, s.Config.Replicas)
		if s.Cluster == nil || s.Cluster.Name == "" {
			continue
		}
		if s.Config.Replicas < 2 {
			single = append(single, s.name)
			fixes = append(fixes, "nats stream edit "+s.name+" --replicas 3")
		}
		for _, r := range s.Cluster.Replicas {
			if !r.Current || r.Offline {
				behind = append(behind, s.name+" on "+r.Name)
			}
		}
	}
	c.Found = count(copies, "copy")
	if copies != 1 {
		c.Found = fmt.Sprintf("%d copies of each stream, all complete", copies)
	}
	switch {
	case len(behind) > 0:
		c.Level, c.Found = "warn", "Copies are not complete: "+list(shorten(behind, 3, "more"))+"."
		c.Why, c.Fix = "If another NATS server fails now, messages may have to wait for this one.", "nats stream report"
	case len(single) > 0:
		c.Level, c.Found = "warn", list(shorten(single, 3, "more"))+" have one copy, on a cluster of NATS servers."
		c.Why, c.Fix = "If the server that has it fails, work stops until it is back.", strings.Join(fixes, "\n")
	}
}

func (c *Check) room(all []stream) {
	var full, fixes []string
	most := 0.0
	for _, s := range all {
		if s.Config.MaxBytes <= 0 {
			continue
		}
		used := float64(s.State.Bytes) / float64(s.Config.MaxBytes)
		most = max(most, used)
		limit := 0.8
		if _, l, _ := wire.ParseStream(s.name); l.Stream == wire.Later { // new messages are refused from 50 % on
			limit = 0.4
		}
		if used > limit {
			full = append(full, fmt.Sprintf("%s (%.0f %%)", s.name, 100*used))
			fixes = append(fixes, fmt.Sprintf("nats stream edit %s --max-bytes %d", s.name, 2*s.Config.MaxBytes))
		}
	}
	c.Found = fmt.Sprintf("the fullest stream uses %.0f %% of its room", 100*most)
	if len(full) > 0 {
		c.Level, c.Found = "warn", "Almost full: "+list(full)+"."
		c.Why, c.Fix = "A full stream refuses new messages.", strings.Join(fixes, "\n")
	}
}

func (i *Inspector) checkAnswers(ctx context.Context, c *Check) {
	begin := time.Now()
	o, err := i.node.Overview(ctx)
	reports, silent := o.Reports, o.Silent
	if err != nil {
		c.Level, c.Found = "bad", err.Error()
		return
	}
	c.Found = fmt.Sprintf("%d of %d within %s", len(reports), len(reports)+len(silent), short(time.Since(begin)))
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
		c.Level, c.Found = "warn", list(shorten(others, 5, "more"))+" did not answer within a second."
		c.Why = "A process that stands still is marked as dead after 5 s. If it is slow, it has too little CPU."
		c.Fix = "# restart it, or give it more CPU. Its metadata may tell where it runs:\ncatga nodes " + others[0]
	case len(old) > 0:
		c.Level, c.Found = "warn", list(shorten(old, 5, "more"))+" run an older version of Catga, which tells no figures."
		c.Why, c.Fix = "What they handle is missing in rates and times.", "# update them\ncatga nodes"
	}
}

// versions compares the versions of the nodes of each service.
func (c *Check) versions(members []cluster.Member) {
	c.Found = "the nodes of each service run the same one"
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
			parts = append(parts, list(shorten(ids, 3, "more"))+verb+v)
		}
	}
	if len(parts) > 0 {
		c.Level, c.Found = "warn", list(parts)+"."
		c.Why = "Old and new nodes work together. If this lasts, a rolling update has stopped halfway."
		c.Fix = "# finish the update\ncatga nodes"
	}
}
