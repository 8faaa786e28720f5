package program

import (
	"fmt"
	"slices"
)

// crowd is how many concurrent starts it takes until their writes are grouped.
const crowd = 60

// addBatch sometimes turns the last operation into the first job of a batch, if it is a start. Once per program, a batch
// can be a crowd of jobs that do nothing.
func (g *generator) addBatch() {
	first := &g.program.Ops[len(g.program.Ops)-1]
	if !g.on[useBatches] || first.Do != Start || !g.oneIn(4) {
		return
	}
	first.Batch = len(g.program.Ops)
	size := 1 + g.IntN(3)
	isCrowd := !g.hasCrowd && g.oneIn(4)
	if isCrowd {
		g.hasCrowd = true
		size = crowd
	}
	batch := []Op{*first}
	for range size {
		op := Op{
			Do: Start, Batch: first.Batch, Node: first.Node, Deadline: first.Deadline,
			ID: fmt.Sprint("j", len(g.created)), Kind: JobPlain,
		}
		if !isCrowd {
			op.Spec = g.chooseJob(op.ID, 0)
		}
		g.created = append(g.created, op.Spec)
		batch = append(batch, op)
	}
	g.program.Ops = slices.Concat(g.program.Ops, batch[1:])
}
