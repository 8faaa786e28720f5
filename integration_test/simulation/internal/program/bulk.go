package program

import (
	"math/rand/v2"
	"slices"
)

// Bulk cancels the jobs of a tenant and replays dead letters, after the program. Both calls are repeated until they succeed.
// The fault Op.Name, if any, strikes each of them. Op.For is when their first attempts are interrupted, unless it is 0.
const Bulk Verb = "bulk"

// addBulk leaves out the programs that compare the jobs and dead letters with their history afterwards.
func (g *generator) addBulk() {
	p := &g.program
	conflicts := []Verb{Resize, Backup, CrashAll, LoseDisks, WipeBesideLaggard, InterruptCatchUp}
	if !g.on[string(Bulk)] || p.Advances || slices.ContainsFunc(conflicts, func(v Verb) bool { return p.Does(v) }) {
		return
	}

	g.Rand = rand.New(rand.NewPCG(p.Seed, 89))
	faults := []Verb{"", Trap}
	if p.Servers > 0 {
		faults = append(faults, StepDown)
	}
	p.Ops = append(p.Ops, Op{Do: Bulk, Name: string(pick(g, faults...)), For: pick(g, 0, p.Latency*Duration(1+g.IntN(40)))})
}
