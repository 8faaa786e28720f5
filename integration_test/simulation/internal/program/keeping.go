package program

import "math/rand/v2"

// These operations take effect after the program.
const (
	// FloodEvents publishes several times what a small stream of events holds, to a group that needs Op.For per event. The
	// fault Op.Name, if any, strikes Op.After later.
	FloodEvents Verb = "flood-events"
	// RestartInWindow repeats sends with IDs after a restart of all servers, which comes Op.For after their messages were
	// handled. Op.Name is how the servers stop.
	RestartInWindow Verb = "restart-in-window"
)

// addFlood leaves out the programs whose servers may refuse a change of the stream.
func (g *generator) addFlood() {
	p := &g.program
	if !g.on[string(FloodEvents)] || p.Advances || p.Does(Resize) {
		return
	}

	g.Rand = rand.New(rand.NewPCG(p.Seed, 67))
	faults := []Verb{"", Kill, Trap}
	if p.Servers > 0 {
		faults = append(faults, StepDown, RestartServer)
	}
	op := Op{
		Do: FloodEvents, For: pick(g, 0, 50*Millisecond, 400*Millisecond), Name: string(pick(g, faults...)),
		After: Duration(g.IntN(3000)) * Millisecond,
	}
	p.Disk = p.Disk || Verb(op.Name) == RestartServer
	p.Ops = append(p.Ops, op)
}

func (g *generator) addRestartInWindow() {
	p := &g.program
	if !g.on[string(RestartInWindow)] || p.Advances || p.Does(Resize) {
		return
	}

	g.Rand = rand.New(rand.NewPCG(p.Seed, 71))
	p.Disk = true
	p.Ops = append(p.Ops, Op{
		Do: RestartInWindow, For: pick(g, 3*Second, 20*Second, 70*Second), Name: string(pick(g, RestartServer, CrashServer)),
	})
}
