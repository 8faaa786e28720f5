package program

import "math/rand/v2"

// LoseDisks takes effect after the program, with embedded servers. The two that follow Op.Server lose their disks, and return
// empty after Op.For. Op.Server keeps running, and hears them Op.After late.
const LoseDisks Verb = "lose-disks"

// addDiskLoss leaves out the programs whose streams may not fit on every server.
func (g *generator) addDiskLoss() {
	p := &g.program
	if !g.on[string(LoseDisks)] || p.Servers == 0 || !p.Disk || p.Does(Resize) {
		return
	}
	g.Rand = rand.New(rand.NewPCG(p.Seed, 41))
	p.Ops = append(p.Ops, Op{
		Do:     LoseDisks,
		Server: 1 + g.IntN(p.Servers),
		For:    pick(g, Second, 12*Second, 25*Second),
		Spec:   Spec{After: pick(g, 0, 20*Millisecond, 100*Millisecond)},
	})
}
