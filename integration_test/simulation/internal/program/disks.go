package program

import "math/rand/v2"

// LoseDisks takes effect after the program, with embedded servers. The two that follow Op.Server lose their disks, and return
// empty after Op.For. Op.Server keeps running, and hears them Op.After late.
const LoseDisks Verb = "lose-disks"

// WipeBesideLaggard also takes effect after the program, with three embedded servers. Op.Server is cut off for Op.For, and the
// others continue. The next server then returns with an empty disk, and for ten seconds reaches only Op.Server.
const WipeBesideLaggard Verb = "wipe-beside-laggard"

// InterruptCatchUp likewise needs three embedded servers. Op.Server is catching up from a snapshot, and has the longest log,
// when the leader fails. It restarts after Op.For, and the leader then returns with an empty disk.
const InterruptCatchUp Verb = "interrupt-catch-up"

// canLoseDisk leaves out the programs whose streams may not fit on every server.
func (p Program) canLoseDisk() bool {
	return p.Servers > 0 && p.Disk && !p.Does(Resize)
}

func (g *generator) addDiskLoss() {
	p := &g.program
	if !g.on[string(LoseDisks)] || !p.canLoseDisk() {
		return
	}
	g.Rand = rand.New(rand.NewPCG(p.Seed, 41))
	p.Ops = append(p.Ops, Op{
		Do:     LoseDisks,
		Server: 1 + g.IntN(p.Servers),
		For:    pick(g, Second, 12*Second, 25*Second),
		After:  pick(g, 0, 20*Millisecond, 100*Millisecond),
	})
}

func (g *generator) addLaggard() {
	p := &g.program
	if !g.on[string(WipeBesideLaggard)] || !p.canLoseDisk() || p.Servers != 3 {
		return
	}

	g.Rand = rand.New(rand.NewPCG(p.Seed, 42))
	p.Ops = append(p.Ops, Op{
		Do:     WipeBesideLaggard,
		Server: 1 + g.IntN(p.Servers),
		For:    pick(g, 5*Second, 9*Second, 25*Second), // A leader without a quorum steps down after 10 to 20 s.
	})
}

func (g *generator) addInterruptedCatchUp() {
	p := &g.program
	if !g.on[string(InterruptCatchUp)] || !p.canLoseDisk() || p.Servers != 3 {
		return
	}

	g.Rand = rand.New(rand.NewPCG(p.Seed, 143))
	p.Ops = append(p.Ops, Op{
		Do:     InterruptCatchUp,
		Server: 1 + g.IntN(p.Servers),
		For:    pick(g, 0, 5*Second, 25*Second),
	})
}
