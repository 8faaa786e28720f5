package simulation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/presence"
)

var presenceRules = []rule{
	{
		"presence-differs", "guarantees.md#presence",
		"After faults have healed, all copies of a directory and their watchers equal the live nodes' own entries.",
		(*checker).checkPresence,
	},
	{
		"presence-stays-marked", "presence.md#failures",
		"After faults have healed, no copy marks the entries of a member that is online and ready.",
		(*checker).checkPresenceMarks,
	},
}

// visitors is the directory of one process. The mutex of the world guards its other fields.
type visitors struct {
	*presence.Directory[int]
	own     map[string]func() // the function that removes each entry, by its description
	changes int
	watched map[string]string // the descriptions of the entries according to Watch, by ID
}

// presenceCopy is what a process has at rest, as sorted descriptions.
type presenceCopy struct {
	node                 string
	own, listed, watched []string
	marked               []string // the unready entries of members that are ready in the view
}

func describeEntry(node, key string, value int) string { return fmt.Sprint(key, "@", node, "=", value) }

func (w *world) registerPresence(p *process) {
	if !w.Does(program.OpenSession) {
		return
	}

	v := &visitors{Directory: presence.New[int](p.node, "visitors"), own: map[string]func(){}, watched: map[string]string{}}
	w.mu.Lock()
	defer w.mu.Unlock()
	p.visitors = v
}

// changePresence accompanies every operation, so that changes meet all faults. Every third one is a removal.
func (w *world) changePresence(p *process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	v := p.visitors
	if v == nil || p.index == observer {
		return
	}

	v.changes++
	if v.changes%10 == 0 {
		v.churnEntries()
	}
	if v.changes%3 == 0 {
		entry := slices.Min(slices.Collect(maps.Keys(v.own)))
		v.own[entry]()
		delete(v.own, entry)
		return
	}

	key := fmt.Sprint("user.", v.changes%5)
	remove, err := v.Add(key, v.changes)
	if err != nil {
		panic(err)
	}
	v.own[describeEntry(p.node.ID(), key, v.changes)] = remove
}

// churnEntries exceeds the window of the broadcasts. If a member is slow or hangs, the others then have to fetch the next
// change from the backlog.
func (v *visitors) churnEntries() {
	key := "user." + strings.Repeat("x", 995)
	for range 130 {
		remove, err := v.Add(key, 0)
		if err != nil {
			panic(err)
		}
		remove()
	}
}

func (w *world) watchPresence(ctx context.Context, v *visitors) {
	for e := range v.Watch(ctx, "user.") {
		w.mu.Lock()
		switch e.Kind {
		case cluster.Joined:
			v.watched[e.ID] = describeEntry(e.Node, e.Key, e.Value)
		case cluster.Left:
			delete(v.watched, e.ID)
		}
		w.mu.Unlock()
	}
}

func (w *world) recordPresence() {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.presenceCopies = nil
	for index := range w.Nodes + 1 {
		p := w.processes[index]
		if !p.isReady || p.visitors == nil {
			continue
		}

		c := presenceCopy{node: p.id, own: slices.Sorted(maps.Keys(p.visitors.own)), watched: slices.Sorted(maps.Values(p.visitors.watched))}
		for _, e := range p.visitors.List("") {
			c.listed = append(c.listed, describeEntry(e.Node, e.Key, e.Value))

			owner, _ := p.node.View().Member(e.Node)
			if e.Unready && owner.State == cluster.Online && !owner.Unready {
				c.marked = append(c.marked, e.ID)
			}
		}
		slices.Sort(c.listed)
		w.presenceCopies = append(w.presenceCopies, c)
	}
}

func (k *checker) checkPresence() {
	var want []string
	for _, c := range k.presenceCopies {
		want = append(want, c.own...)
	}
	slices.Sort(want)

	for _, c := range k.presenceCopies {
		if k.finds(!slices.Equal(c.listed, want) || !slices.Equal(c.watched, want)) {
			k.fail("at rest, the entries are %q, but %s lists %q and has watched %q", want, c.node, c.listed, c.watched)
		}
	}
}

func (k *checker) checkPresenceMarks() {
	for _, c := range k.presenceCopies {
		if k.finds(len(c.marked) > 0) {
			k.fail("at rest, %s marks the entries %q of ready members as unready", c.node, c.marked)
		}
	}
}
