package program

import (
	"fmt"
	"math/rand/v2"
)

// The operations on spreads, readiness and locks that serve as a directory.
const (
	SetTasks     Verb = "set-tasks"      // All members list the keys that the bits of Op.Value select.
	AssignTasks  Verb = "assign-tasks"   // Like SetTasks, with the nodes of PreferredNode. If Op.Fails, Op.Node still calls Set.
	FailTask     Verb = "fail-task"      // The running task of one key returns an error, or panics unless Op.Fails is set.
	FailReady    Verb = "fail-ready"     // Config.Ready of a member fails for Op.For. With this operation, members use Run.
	FailAllReady Verb = "fail-all-ready" // The same for all members, which notice it up to 3 s apart.
	OpenSession  Verb = "open-session"   // A member holds the lock Op.Name until it loses it or stops.
)

const (
	useSpread    = "spread"
	useAssign    = "assign"
	useReadiness = "readiness"
	useSessions  = "sessions"
)

// addOwners inserts these operations, often just before a fault. It has a random source of its own.
func (g *generator) addOwners() {
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 62))
	var ops []Op
	for _, next := range g.program.Ops {
		feature := pickEnabled(g, "", useSpread, useReadiness, useSessions)
		rarity := 8
		if next.Do.IsFault() {
			rarity = 2
		}
		if feature != "" && next.Batch == 0 && g.oneIn(rarity) {
			op := g.chooseOwnerOp(feature)
			op.ID = fmt.Sprint("own", len(ops))
			op.Node = 1 + g.IntN(g.program.Nodes)
			op.Wait = next.Wait * pick[Duration](g, 0, 1, 2) / 2
			next.Wait -= op.Wait
			ops = append(ops, op)
		}
		ops = append(ops, next)
	}
	g.program.Ops = ops
	g.addAssignments()
}

// keyChoices is the number of lists that the low bits of Op.Value can select.
const keyChoices = 16

// addAssignments turns most SetTasks into AssignTasks.
func (g *generator) addAssignments() {
	for i := range g.program.Ops {
		op := &g.program.Ops[i]
		if op.Do == SetTasks && g.on[useAssign] && !g.oneIn(5) {
			op.Do = AssignTasks
			op.Value += keyChoices * g.IntN(4)
			op.Fails = g.oneIn(4)
		}
	}
}

// PreferredNode returns the member to which an AssignTasks gives the key with an index. It can be one that never joins.
func (p Program) PreferredNode(op Op, key int) int {
	return 1 + key*(op.Value/keyChoices)%(p.Nodes+1)
}

func (g *generator) chooseOwnerOp(feature string) Op {
	switch {
	case feature == useReadiness && g.oneIn(3):
		return Op{Do: FailAllReady, For: pick(g, 4*Second, 20*Second)}
	case feature == useReadiness:
		return Op{Do: FailReady, For: pick(g, Second, Second, 4*Second, 20*Second)}
	case feature == useSessions: // One name is the escaped form of another.
		return Op{Do: OpenSession, Name: fmt.Sprint("session", pick(g, ":", "=3A", ".*.", " "), g.IntN(3)), Value: 1}
	case g.oneIn(5):
		return Op{Do: FailTask, Fails: g.oneIn(2)}
	}
	return Op{Do: SetTasks, Value: g.IntN(keyChoices)}
}
