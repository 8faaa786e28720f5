package program

import (
	"math/rand/v2"
	"slices"
)

// Rush is the operation in which so many goroutines of one process send messages without IDs that they share commits. The
// disk is slow for Op.For. If Spec.Key is set, each goroutine has a key of its own.
const Rush Verb = "rush"

// Commits is what a trap watches in order to strike at the end of an atomic batch.
const Commits Subjects = "commits"

// addRush inserts a rush, and perhaps a fault that strikes during it. It has a random source of its own.
func (g *generator) addRush() {
	p := &g.program
	if !g.on[string(Rush)] || g.on[useLate] || p.Servers > 0 { // Only a standalone server groups sends.
		return
	}
	g.Rand = rand.New(rand.NewPCG(p.Seed, 77))
	ops := []Op{{Do: Rush, Node: g.IntN(p.Nodes + 1), For: 3 * Second, ID: "rush", Key: pick(g, "", "r")}}
	if g.on[useDeadline] {
		ops[0].Deadline = 2*Second + Duration(g.IntN(1000))*Millisecond // A send with less time stays out of groups.
	}
	switch fault := g.chooseFault(); fault.Do {
	case "":
	case Trap:
		fault.On = Commits
		fault.Skip = g.IntN(2)
		ops = append(ops, fault)
	default:
		fault.Node = ops[0].Node
		fault.Wait = Duration(g.IntN(1000)) * Millisecond
		ops = append(ops, fault)
	}
	p.Ops = slices.Insert(p.Ops, g.IntN(len(p.Ops)), ops...)
}
