package program

import (
	"fmt"
	"math/rand/v2"
)

// Status makes the monitor look at the cluster now.
const Status Verb = "status"

// MisnamedSignal is a signal for which no script waits.
const MisnamedSignal = "typo"

// useIncidents is the feature that makes work fail long and widely enough to be a finding, which random scripts rarely do.
const useIncidents = "incidents"

// addIncidents appends an undo and an event that keep failing, a signal that no wait receives, a quiet and a busy
// kind whose jobs all fail, and calls that do. It has a random source of its own, so that the rest of the program stays the same.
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
		Op{Wait: 20 * Second, Do: Start, ID: "jiu", Kind: JobPlain, Script: []Act{{Do: Undo, Times: pick(g, 5, 6)}, giveUp}},
		Op{Do: Start, ID: "jiq0", Kind: JobLanes, Script: []Act{giveUp}},
		Op{Do: Start, ID: "jiq1", Kind: JobLanes, Script: []Act{giveUp}},
		Op{Do: Start, ID: "jiq2", Kind: JobLanes, Script: []Act{giveUp}},
		Op{Do: Publish, ID: "ei", Kind: EventB, Key: pick(g, "", "incident"), Script: []Act{{Do: Fail, Times: 5}}},
		Op{Do: Start, ID: "jis", Kind: JobLimit, Script: []Act{{Do: Sleep, For: 10 * Second}}},
		Op{Wait: 5 * Second, Do: Signal, ID: "jis", Name: "a"},
	)
	wait := 20 * Second
	for i := range 12 {
		script := pick(g, []Act{{Do: Undo}, giveUp}, []Act{{Do: Undo}, {Do: Reject}}, []Act{{Do: Reject}})
		job := Spec{ID: fmt.Sprint("ji", i), Kind: JobPlain, Script: script}
		p.Ops = append(p.Ops, Op{Wait: wait, Do: Start, Node: g.IntN(p.Nodes + 1), Spec: job})
		wait = 0
	}
	p.Ops = append(p.Ops, Op{Wait: 19 * Second, Do: Status})
	for i := range 6 {
		p.Ops = append(p.Ops, Op{Wait: 5 * Second, Do: Call, Node: 1, ID: fmt.Sprint("qi", i), Fails: true})
	}
	p.Ops = append(p.Ops, Op{Wait: 2 * Second, Do: Status})
	if g.on[useFaults] {
		g.addLastingIncidents()
	}
}

// addLastingIncidents appends an undo that uses up its retries and a misnamed signal. All nodes then restart, and one of
// them keeps crashing, so that only the stored facts are left.
func (g *generator) addLastingIncidents() {
	p := &g.program
	p.Ops = append(p.Ops, Op{Do: Start, ID: "jix", Kind: JobPlain, Script: []Act{{Do: Undo, Times: 6}, {Do: Reject}}})
	for i := range 3 {
		job := Spec{ID: fmt.Sprint("jit", i), Kind: JobLanes, Script: []Act{{Do: AwaitSignal, Name: "a", For: 150 * Second}}}
		p.Ops = append(p.Ops, Op{Do: Start, Spec: job}, Op{Wait: Second, Do: Signal, ID: job.ID, Name: MisnamedSignal})
	}
	wait := 80 * Second
	for node := 1; node <= p.Nodes; node++ {
		p.Ops = append(p.Ops, Op{Wait: wait, Do: Leave, Node: node, For: Second})
		wait = 4 * Second
	}
	for range 3 {
		p.Ops = append(p.Ops, Op{Wait: 6 * Second, Do: Kill, Node: 1, For: pick(g, 100*Millisecond, 3*Second)})
	}
	p.Ops = append(p.Ops, Op{Wait: 15 * Second, Do: Status})
}
