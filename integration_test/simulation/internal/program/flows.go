package program

import (
	"fmt"
	"slices"
)

// The choices in this file come from a random source of their own. They add acts and operations to a program, and leave
// the others as they would be without these features.

// addFlowActs inserts waits of AwaitAny, steps of TryStep, undos and slow cleanups into the script of a job.
func (g *generator) addFlowActs(s *Spec, depth int) {
	flows := &generator{Rand: g.flowSource, on: g.on}
	insert := func(act Act) { s.Script = slices.Insert(s.Script, flows.IntN(len(s.Script)+1), act) }
	if g.on[string(AwaitAny)] && flows.oneIn(2) {
		act := Act{Do: AwaitAny, Times: pick(flows, 1, 2, 4, 8), For: pick(flows, flows.chooseDelay(), 20*Second)}
		if act.For >= Hour {
			act.Times = 1
		}
		if depth == 0 && flows.oneIn(3) {
			act.Children = flows.chooseRivals(s.ID)
		}
		insert(act)
	}
	if g.on[string(TryStep)] && flows.oneIn(2) {
		insert(Act{Do: TryStep, Times: pick(flows, 0, 1, TryRetries, TryRetries+1, 7), For: pick(flows, 10*Millisecond, Second, 5*Second)})
	}
	if g.on[string(Undo)] && flows.oneIn(2) {
		for range 1 + flows.IntN(3) {
			insert(Act{Do: Undo, Times: pick(flows, 0, 0, 0, 0, 1, 3), For: pick(flows, 0, 150*Millisecond, Second)})
		}
	}
	if g.on[string(Cleanup)] && flows.oneIn(2) {
		insert(Act{Do: Cleanup, For: pick(flows, 150*Millisecond, Second, 4*Second)})
	}
}

// chooseRivals returns the children whose ends are cases of a wait.
func (g *generator) chooseRivals(parent string) (children []Spec) {
	for i := range 1 + g.IntN(2) {
		children = append(children, Spec{
			ID:     fmt.Sprintf("%s/r%c", parent, 'a'+i),
			Kind:   JobPlain,
			Script: []Act{{Do: pick(g, Work, Sleep), For: pick(g, 20*Millisecond, Second, 4*Second)}},
		})
	}
	return children
}

// addPushes sometimes appends a burst of pushes to a recent job, and prefers a job that receives them.
func (g *generator) addPushes() {
	flows := &generator{Rand: g.flowSource, on: g.on}
	if !g.on[string(Push)] || len(g.jobs) == 0 || !flows.oneIn(4) {
		return
	}
	candidates := slices.DeleteFunc(slices.Clone(g.jobs), func(s Spec) bool { return !s.Performs(AwaitAny) })
	if len(candidates) == 0 || flows.oneIn(8) {
		candidates = g.jobs
	}
	op := Op{Do: Push, ID: flows.pickRecent(candidates).ID}
	for i := range 1 + flows.IntN(4) {
		if isRepeated := i > 0 && op.Unique && flows.oneIn(2); !isRepeated {
			op.Name = pick(flows, "p", "p", "q")
			op.Value = len(g.program.Ops)
			op.Unique = flows.oneIn(2)
		}
		op.Wait = pick(flows, 0, 0, 10*Millisecond, 200*Millisecond)
		op.Node = flows.IntN(g.program.Nodes + 1)
		op.Deadline = 0
		if g.on[useDeadline] && flows.oneIn(3) {
			op.Deadline = g.program.Latency * Duration(1+flows.IntN(16)) / 2
		}
		g.program.Ops = append(g.program.Ops, op)
	}
}

// addCancellation sometimes cancels a family soon after its start, while its handlers are likely to be running.
func (g *generator) addCancellation(start Op) {
	flows := &generator{Rand: g.flowSource, on: g.on}
	i := slices.IndexFunc(start.Script, func(a Act) bool { return len(a.Children) > 0 })
	if !g.on[string(Cleanup)] || start.Do != Start || start.Mode != "" || i < 0 {
		return
	}
	op := Op{Node: flows.IntN(g.program.Nodes + 1), Wait: pick(flows, 50*Millisecond, 500*Millisecond, 1500*Millisecond)}
	switch {
	case g.on[string(CancelTree)] && start.Performs(Undo):
		op.Do = CancelTree
		op.ID = start.ID
	case g.on[string(Cancel)] && flows.oneIn(2):
		op.Do = Cancel
		op.ID = pick(flows, start.Script[i].Children...).ID
	default:
		return
	}
	g.program.Ops = append(g.program.Ops, op)
}
