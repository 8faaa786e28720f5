package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
)

const maxNodeHistories = 100 // in larger clusters, History needs a service to return per-node series

// findMember returns the member with the given ID, or a Problem with status 404.
func (i *Inspector) findMember(id string) (cluster.Member, error) {
	m, ok := i.node.View().Member(id)
	if !ok {
		return m, &Problem{http.StatusNotFound, "no_such_node", fmt.Sprintf("Node %.200s does not exist.", id)}
	}
	return m, nil
}

// currentRates refreshes the state if necessary and returns a copy of its rates.
func (i *Inspector) currentRates(ctx context.Context) (rateTracker, error) {
	if _, err := i.State(ctx); err != nil {
		return rateTracker{}, err
	}
	select {
	case i.lock <- struct{}{}:
		defer func() { <-i.lock }()
		return rateTracker{samples: slices.Clone(i.rates.samples), delta: i.rates.delta}, nil
	case <-ctx.Done():
		return rateTracker{}, errStale
	}
}

// workByNode returns the work of the nodes that responded, by node and kind, and the overview that it comes from.
func (i *Inspector) workByNode(ctx context.Context) (map[string]map[string]KindOnNode, *cluster.Overview, error) {
	f, err := i.currentRates(ctx)
	if err != nil {
		return nil, nil, err
	}
	o, err := i.node.Overview(natsio.FailFast(ctx))
	if err != nil {
		return nil, nil, i.toProblem(err)
	}
	all := map[string]map[string]KindOnNode{}
	for _, r := range o.Reports {
		all[r.Node] = map[string]KindOnNode{}
		for _, s := range r.Kinds {
			node := f.delta.nodes[r.Node]
			grown, seconds := node.kinds[s.Kind], max(node.seconds, stateCacheTTL.Seconds())
			times := grown.times
			if times.Count() == 0 {
				times = s.Times
			}
			all[r.Node][s.Kind] = KindOnNode{
				Running: s.InFlight, Places: s.Places, Paused: s.Paused,
				PerS: round3(float64(grown.done) / seconds), FailedPerS: round3(float64(grown.failed) / seconds),
				P50MS: round3(toMillis(times.Quantile(0.5))), P99MS: round3(toMillis(times.Quantile(0.99))),
			}
		}
	}
	return all, &o, nil
}

// Node returns the details of a node, or a *[Problem] with status 404 if the node is unknown.
func (i *Inspector) Node(ctx context.Context, id string) (*NodeDetail, error) {
	m, err := i.findMember(id)
	if err != nil {
		return nil, err
	}
	all, _, err := i.workByNode(ctx)
	if err != nil {
		return nil, err
	}
	d := &NodeDetail{
		ID: id, Incarnation: m.Incarnation, Endpoint: m.Endpoint, Metadata: m.Metadata,
		MailPolicy: string(m.Mail), Kinds: []KindOnNode{},
	}
	if d.Metadata == nil {
		d.Metadata = map[string]string{}
	}
	for _, kind := range m.Kinds {
		k := all[id][kind]
		k.Kind = kind
		d.Kinds = append(d.Kinds, k)
	}
	slices.SortFunc(d.Kinds, func(a, b KindOnNode) int {
		return cmp.Or(cmp.Compare(b.PerS, a.PerS), strings.Compare(a.Kind, b.Kind))
	})
	return d, nil
}

// Kind returns the work for a kind by node, or a *[Problem] with status 404 if the kind has neither handlers nor
// messages.
func (i *Inspector) Kind(ctx context.Context, name string) (*KindDetail, error) {
	s, err := i.State(ctx)
	if err != nil {
		return nil, err
	}
	members := i.node.View().Handlers(name)
	if _, known := s.Kinds[name]; !known && len(members) == 0 {
		return nil, &Problem{
			http.StatusNotFound, "no_such_kind", fmt.Sprintf("No node handles %.200s, and it has no messages.", name),
		}
	}
	all, o, err := i.workByNode(ctx)
	if err != nil {
		return nil, err
	}
	d := &KindDetail{Kind: name, Nodes: map[string]KindOnNode{}, overview: o}
	for _, m := range members {
		d.Nodes[m.ID] = all[m.ID][name]
	}
	return d, nil
}

// History returns the last 15 minutes in steps of five seconds. It includes per-node series for the given service or,
// if service is empty, for all nodes provided that there are at most 100.
func (i *Inspector) History(ctx context.Context, service string) (*History, error) {
	members := i.node.View().Members
	all, err := i.node.History(natsio.FailFast(ctx))
	if err != nil {
		return nil, i.toProblem(err)
	}
	end := i.clock().Now().Truncate(cluster.HistoryStep)
	h := &History{
		End: end.UTC(), StepMS: cluster.HistoryStep.Milliseconds(),
		Services: map[string]Series{}, Nodes: map[string]Series{}, Kinds: map[string]KindHistory{},
	}
	const steps = cluster.HistorySteps - 1 // the newest step is incomplete
	per := func(n uint64) float64 { return float64(n) / cluster.HistoryStep.Seconds() }
	kindSince, serviceSince := map[string]time.Time{}, map[string]time.Time{} // A restart clears the history of a node.
	for _, m := range members {
		kinds, ok := all[m.ID]
		if !ok {
			continue
		}
		is := serviceOf(m)
		node, sum := make(Series, steps), h.Services[is]
		if sum == nil {
			sum = make(Series, steps)
			h.Services[is] = sum
		}
		for name, points := range kinds {
			k := h.Kinds[name]
			if k.PerS == nil {
				k = KindHistory{Waiting: make(Series, steps), PerS: make(Series, steps), ArrivingPerS: make(Series, steps)}
			}
			for s := range min(steps, len(points)) {
				p := points[s]
				node[s] += per(p.Done)
				sum[s] += per(p.Done)
				k.PerS[s] += per(p.Done)
				k.addOutcomes(s, p)
			}
			h.Kinds[name] = k
			kindSince[name] = earliest(kindSince[name], m.Started)
		}
		blankBefore(m.Started, end, node)
		serviceSince[is] = earliest(serviceSince[is], m.Started)
		if service == is || service == "" && len(members) <= maxNodeHistories {
			h.Nodes[m.ID] = node
		}
	}
	i.addBacklogs(ctx, h, all)
	for name, k := range h.Kinds {
		for s := range k.PerS {
			grown := k.Waiting[s]
			if s > 0 {
				grown -= k.Waiting[s-1]
			} else if grown > 0 {
				grown = math.NaN() // The backlog may be older than the history.
			}
			k.ArrivingPerS[s] = max(k.PerS[s]+grown/cluster.HistoryStep.Seconds(), 0)
		}
		k.blankBefore(kindSince[name], end)
	}
	for name, series := range h.Services {
		blankBefore(serviceSince[name], end, series)
	}
	return h, nil
}

// blankBefore marks the steps before a time as unknown, so that a chart does not show them as zero. It keeps other values.
func blankBefore(since, end time.Time, all ...Series) {
	for _, series := range all {
		for s, v := range series {
			if v == 0 && end.Add(-time.Duration(len(series)-s-1)*cluster.HistoryStep).Before(since) {
				series[s] = math.NaN()
			}
		}
	}
}

func (k KindHistory) blankBefore(since, end time.Time) {
	blankBefore(since, end, k.Waiting, k.PerS, k.ArrivingPerS, k.FailedPerS)
	if j := k.Jobs; j != nil {
		blankBefore(since, end, j.DonePerS, j.FailedPerS, j.RejectedPerS, j.FailedStepsPerS)
	}
}

// Pause pauses a kind on the given nodes, or on all nodes if the list is empty. See [cluster.Node.PauseOn].
func (i *Inspector) Pause(ctx context.Context, kind string, nodes []string) error {
	if err := i.checkConnected(); err != nil { // The request would take effect whenever the outage ends.
		return err
	}
	return i.toProblem(i.node.PauseOn(ctx, kind, nodes...))
}

// Resume resumes a kind on the given nodes, or on all nodes if the list is empty. See [cluster.Node.ResumeOn].
func (i *Inspector) Resume(ctx context.Context, kind string, nodes []string) error {
	if err := i.checkConnected(); err != nil {
		return err
	}
	return i.toProblem(i.node.ResumeOn(ctx, kind, nodes...))
}
