package program

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

const (
	// useBacklog is the feature that drains enough short jobs or messages for nodes to prefetch them, to read their
	// records together, and to store their outcomes in groups.
	useBacklog   = "backlog"
	backlogSize  = 150
	backlogSlots = 4
)

// addBacklog inserts a pause, a backlog that builds up during it, and operations and faults that strike while it drains.
// It has a random source of its own, so that the rest of the program stays the same.
func (g *generator) addBacklog() {
	if !g.on[useBacklog] || g.on[useLate] {
		return
	}
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 11))
	p := &g.program
	p.Slots = backlogSlots
	p.Pool = 0
	create := Op{Do: Start, Batch: len(p.Ops) + 1, Kind: JobPlain}
	if g.on[string(Send)] && g.oneIn(3) {
		create = Op{Do: Send, Kind: MsgPlain}
	}
	ops := []Op{{Do: Pause, Kind: create.Kind, For: 3 * Second}}
	slowFrom := pick(g, backlogSize, backlogSize/2) // From there on, enough handlers are slow to block one node.
	for i := range backlogSize {
		create.ID = fmt.Sprintf("%cb%d", create.Kind[0], i)
		create.Script = []Act{{Do: Work, For: 2 * Millisecond}}
		if i >= slowFrom && i <= slowFrom+backlogSlots {
			create.Script[0].For = 6 * Second
		}
		ops = append(ops, create)
	}
	ops[1].Wait = Second
	for wait := 2 * Second; len(ops) < backlogSize+8; wait = 0 {
		op := g.chooseDisturbance(ops[backlogSize-g.IntN(backlogSize*2/3)])
		op.Wait = wait + (p.Latency+3*Millisecond)*Duration(g.IntN(10))
		op.Node = g.IntN(p.Nodes + 1)
		ops = append(ops, op)
	}
	p.Ops = slices.Insert(p.Ops, g.IntN(len(p.Ops)), ops...)
}

// chooseDisturbance returns a fault, or an operation on the message that an operation has created.
func (g *generator) chooseDisturbance(created Op) Op {
	if g.on[useFaults] && g.oneIn(4) {
		return g.chooseFault()
	}
	if created.Do == Start && g.oneIn(2) {
		return Op{Do: Cancel, ID: created.ID}
	}
	return g.chooseArguments(pickEnabled(g, Drop, Drop, Drop, Drop, Pause, PauseNode), created.Spec)
}
