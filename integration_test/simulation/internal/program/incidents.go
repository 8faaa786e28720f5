package program

import (
	"fmt"
	"math/rand/v2"
)

// Status makes the monitor look at the cluster now.
const Status Verb = "status"

// useIncidents is the feature that makes work fail long and widely enough to be a finding, which random scripts rarely do.
const useIncidents = "incidents"

// addIncidents appends an undo and an event that keep failing, a signal that no wait receives, and a quiet and a busy
// kind whose jobs all fail. It has a random source of its own, so that the rest of the program stays the same.
func (g *generator) addIncidents() {
	if !g.on[useIncidents] || g.on[useLate] {
		return
	}
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 17))
	p := &g.program
	p.Retries = 5
	p.Backoff = 10 * Second
	giveUp := Act{Do: Permanent, Times: 1}
	p.Ops = append(p.Ops,
		Op{Wait: 20 * Second, Do: Start, Spec: Spec{ID: "jiu", Kind: JobPlain, Script: []Act{{Do: Undo, Times: pick(g, 5, 6)}, giveUp}}},
		Op{Do: Start, Spec: Spec{ID: "jiq0", Kind: JobLanes, Script: []Act{giveUp}}},
		Op{Do: Start, Spec: Spec{ID: "jiq1", Kind: JobLanes, Script: []Act{giveUp}}},
		Op{Do: Start, Spec: Spec{ID: "jiq2", Kind: JobLanes, Script: []Act{giveUp}}},
		Op{Do: Publish, Spec: Spec{ID: "ei", Kind: EventB, Key: pick(g, "", "incident"), Script: []Act{{Do: Fail, Times: 5}}}},
		Op{Do: Start, Spec: Spec{ID: "jis", Kind: JobLimit, Script: []Act{{Do: Sleep, For: 10 * Second}}}},
		Op{Wait: 5 * Second, Do: Signal, Spec: Spec{ID: "jis"}, Name: "a"},
	)
	wait := 20 * Second
	for i := range 12 {
		script := pick(g, []Act{{Do: Undo}, giveUp}, []Act{{Do: Undo}, {Do: Reject}}, []Act{{Do: Reject}})
		job := Spec{ID: fmt.Sprint("ji", i), Kind: JobPlain, Script: script}
		p.Ops = append(p.Ops, Op{Wait: wait, Do: Start, Node: g.IntN(p.Nodes + 1), Spec: job})
		wait = 0
	}
	p.Ops = append(p.Ops, Op{Wait: 19 * Second, Do: Status})
}
