package program

import (
	"fmt"
	"math/rand/v2"
)

// SkipUndo is the operation that gives up on the undo Op.Name of a job. It first waits for Op.For, and tries to drop the
// job's message, as an operator might.
const SkipUndo Verb = "skip-undo"

// addFailingUndos adds jobs whose newest undo keeps failing, and an operator who gives up on it. It has a random source of
// its own.
func (g *generator) addFailingUndos() {
	if !g.on[string(SkipUndo)] {
		return
	}
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 41))
	var ops []Op
	for _, op := range g.program.Ops {
		ops = append(ops, op)
		if op.Batch == 0 && g.oneIn(25) {
			ops = append(ops, g.chooseFailingUndo(fmt.Sprint("stuck", len(ops)))...)
		}
	}
	g.program.Ops = ops
}

func (g *generator) chooseFailingUndo(id string) []Op {
	job := Spec{ID: id, Kind: JobPlain, Script: []Act{
		{Do: Undo},
		{Do: Undo, Times: pick(g, 1, 3, 9), For: pick(g, 0, 150*Millisecond, Second)},
		{Do: Reject},
	}}
	if g.on[useKeys] && g.oneIn(2) {
		job.Key = id
	}
	return []Op{
		{Do: Start, Spec: job},
		{
			Do: SkipUndo,
			ID: id, Kind: JobPlain,
			Name: "1",
			Node: g.IntN(g.program.Nodes + 1),
			For:  pick(g, 100*Millisecond, 700*Millisecond, 2*Second, 6*Second),
		},
	}
}
