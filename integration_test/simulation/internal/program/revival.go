package program

import "math/rand/v2"

// CrashAll takes effect after the program. New members release a lock, delete a key and remove two jobs, and all servers crash
// Op.For later. Op.Effect strikes the release of the lock.
const CrashAll Verb = "crash-all"

// addFinalCrash leaves out the programs whose servers may have no space for another store.
func (g *generator) addFinalCrash() {
	p := &g.program
	if !g.on[string(CrashAll)] || p.Advances || p.Does(Resize) {
		return
	}

	g.Rand = rand.New(rand.NewPCG(p.Seed, 43))
	p.Disk = true
	p.Ops = append(p.Ops, Op{
		Do:     CrashAll,
		For:    pick(g, 0, Second, 20*Second),
		Effect: pick(g, LoseRequest, LoseRequest, LoseReply),
	})
}
