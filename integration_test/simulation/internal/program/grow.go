package program

import "slices"

// Grow is the fault that turns a standalone server into the cluster of World.Servers. A first attempt is interrupted after
// Op.For. A program has at most one, and its servers have no other faults before it.
const Grow Verb = "grow"

// Grows reports whether the program begins on a standalone server and continues on a cluster.
func (p Program) Grows() bool {
	return p.Servers > 0 && p.Disk && slices.ContainsFunc(p.Ops, func(op Op) bool { return op.Do == Grow })
}

// addGrowth inserts a growth into the first half of a program with faults. All members must be able to reach the first
// server, and all servers to hold its streams.
func (g *generator) addGrowth() {
	p := &g.program
	if !g.on[string(Grow)] || !g.on[useFaults] || p.Servers == 0 || p.Embedded || p.Small > 0 {
		return
	}
	p.Disk = true
	op := Op{Do: Grow, For: pick(g, 0, Duration(g.IntN(6000))*Millisecond)}
	p.Ops = slices.Insert(p.Ops, len(p.Ops)/4+g.IntN(len(p.Ops)/4+1), op)
}
