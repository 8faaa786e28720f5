package program

import (
	"fmt"
	"math/rand/v2"
)

// Retire is the operation that retires the member Spec.To with the mail policy Op.Name. It first waits for Op.For.
const Retire Verb = "retire"

// useLongFault makes the first fault of a server last for a minute, by when the status must have named it.
const useLongFault = "long-fault"

// addRepairs gives the operator something to notice and to repair in a finished program. It has a random source of its own.
func (g *generator) addRepairs() {
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 17))
	needsLongFault := g.on[useLongFault]
	var ops []Op
	for _, op := range g.program.Ops {
		if needsLongFault && op.Do.StopsReplication() {
			op.For = max(op.For, Minute)
			needsLongFault = false
		}
		ops = append(ops, op)
		if g.on[string(Retire)] && g.on[useFaults] && op.Batch == 0 && g.oneIn(40) {
			ops = append(ops, g.chooseRetirement(len(ops))...)
		}
	}
	g.program.Ops = ops
}

// chooseRetirement stops a member, sends it a message, and retires it before it is declared dead, while
// it is offline, or as it returns.
func (g *generator) chooseRetirement(position int) []Op {
	fault := Op{
		Do:   pickEnabled(g, Kill, Kill, Leave, Cut),
		Node: 1 + g.IntN(g.program.Nodes),
		For:  pick(g, 3*Second, 12*Second, 12*Second),
	}
	member := fmt.Sprint("n", fault.Node)
	returning := fault.For + g.program.Latency*Duration(g.IntN(40))
	return []Op{
		fault,
		{Do: Send, ID: fmt.Sprint("mail", position), Kind: MsgPlain, To: member},
		{
			Do:   Retire,
			To:   member,
			Name: pick(g, "reroute", "dead-letter"),
			For:  pick(g, 0, 2*Second, 2*Second, 7*Second, returning, returning, fault.For+2*Second),
		},
	}
}

// StopsReplication reports whether v keeps a server from following the others.
func (v Verb) StopsReplication() bool { return v.IsServerFault() && v != LagServer && v != StepDown }
