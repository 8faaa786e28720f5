package program

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// The operations of the core: membership, calls, locks, state and topics.
const (
	Relabel   Verb = "relabel"    // Node.SetMetadata
	JoinTwin  Verb = "join-twin"  // A process is a member with the ID [Twin] for Op.For, and is first cut off for Op.After.
	Call      Verb = "call"       // Its handler takes Op.For.
	Gather    Verb = "gather"     // like Call, for all members in Spec.Zone
	Lock      Verb = "lock"       // It holds one of the Op.Value permits of the lock Op.Name for Op.For.
	Resign    Verb = "resign"     // The leader returns. The members campaign only in a program with this operation.
	Update    Verb = "update"     // It appends its ID to the value Op.Name of package state.
	Decline   Verb = "decline"    // an update whose function returns an error
	GetValue  Verb = "get-value"  // state.Store.Get
	Post      Verb = "post"       // It sends its ID to the topic, which all processes follow.
	ReadTopic Verb = "read-topic" // cluster.Read
)

const (
	// Apply is the act that appends a keyed message to the value of its key, with state.By.
	Apply Action = "apply"
	// Chosen is the Spec.To of a message for any member in Spec.Zone.
	Chosen = "?"
	// Twin is a node ID for which processes without handlers compete.
	Twin = "twin"
)

// The features of the core.
const (
	useMembership = "membership"
	useCalls      = "calls"
	useLocks      = "locks"
	useState      = "state"
	useTopics     = "topics"
	useSelectors  = "selector"
)

func listCoreChances() map[string]int {
	return map[string]int{
		useMembership: 20, useCalls: 30, useLocks: 30, useState: 25, useTopics: 25, useSelectors: 25, string(List): 15,
		useCarts: 25, string(Retire): 20, string(Replace): 20, string(RunOnStart): 10, useOutbox: 20,
		useSpread: 30, useAssign: 40, useReadiness: 20, useSessions: 20, useTransactions: 20, useTTL: 20,
		useStateSend: 70, useRepeatedRow: 20,
	}
}

// IsCore reports whether v is an operation of the core.
func (v Verb) IsCore() bool {
	return slices.Contains([]Verb{
		Relabel, JoinTwin, Retire, Call, Gather, Lock, Resign, Update, Decline, Post, ReadTopic, PushOrStart, CancelCart,
		WeighKinds, WeighLanes, FillPool, PauseLane, Burst, Rush,
		Replace, CancelInvoice, RunOnStart, Relay, RepeatRow, GetValue, Transact, Scan, Renew, GetSession,
		SetTasks, AssignTasks, FailTask, FailReady, FailAllReady, OpenSession,
	}, v)
}

// Does reports whether a program has an operation with a verb.
func (p Program) Does(verbs ...Verb) bool {
	return slices.ContainsFunc(p.Ops, func(op Op) bool { return slices.Contains(verbs, op.Do) })
}

// ZoneOf returns the zone in the metadata of a member.
func ZoneOf(node int) string { return fmt.Sprint("z", node%2) }

// Addresses reports whether the target of a message or a call includes a member.
func (s Spec) Addresses(node int) bool {
	isNamed := s.To != "" && s.To != Everyone && s.To != Chosen
	return (!isNamed || s.To == fmt.Sprint("n", node)) && (s.Zone == "" || s.Zone == ZoneOf(node))
}

// addCore inserts the operations of the core into a finished program, whose own operations keep their times. It has a
// random source of its own.
func (g *generator) addCore() {
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 6))
	var ops []Op
	for _, next := range g.program.Ops {
		for _, op := range g.chooseBurst(next) {
			op.ID = fmt.Sprint("c", len(ops))
			op.Wait = next.Wait * pick[Duration](g, 0, 0, 1, 2) / 2
			next.Wait -= op.Wait
			ops = append(ops, op)
		}
		ops = append(ops, g.varySend(next))
	}
	g.program.Ops = ops
}

// chooseBurst returns operations that compete with each other. Some always precede a fault, so that it interrupts them.
func (g *generator) chooseBurst(next Op) (ops []Op) {
	feature := pickEnabled(g, "", useMembership, useCalls, useLocks, useState, useTopics, string(List), useCarts,
		string(Replace), string(RunOnStart), useOutbox)
	if feature == "" || next.Batch != 0 || !next.Do.IsFault() && !g.oneIn(5) {
		return nil
	}
	for range 1 + g.IntN(3) {
		op := g.chooseCoreOp(feature)
		op.Node = g.IntN(g.program.Nodes + 1)
		if op.Do == Lock || op.Do == Relabel { // An observer can do neither.
			op.Node = 1 + g.IntN(g.program.Nodes)
		}
		if g.on[useDeadline] && op.Do != JoinTwin && g.oneIn(3) {
			op.Deadline = g.program.Latency * Duration(1+g.IntN(16)) / 2
		}
		ops = append(ops, op)
	}
	return ops
}

func (g *generator) chooseCoreOp(feature string) Op {
	switch feature {
	case useMembership:
		if !g.oneIn(4) {
			return Op{Do: Relabel}
		}
		op := Op{Do: JoinTwin, For: pick(g, Second, 5*Second, 25*Second)}
		if g.on[useFaults] && g.oneIn(3) {
			op.After = op.For / 5
		}
		return op
	case string(List):
		return Op{Do: List}
	case useCarts:
		return g.chooseCartOp()
	case string(Replace):
		return g.chooseInvoiceOp()
	case string(RunOnStart):
		return Op{Do: RunOnStart, Name: pick(g, "boot-a", "boot-b")}
	case useOutbox:
		return g.chooseRelay()
	case useCalls:
		return g.chooseCall()
	case useLocks:
		if g.oneIn(8) {
			return Op{Do: Resign}
		}
		permits := pick(g, 1, 1, 2)
		return Op{Do: Lock, Name: fmt.Sprint("lock", permits), Value: permits, For: pick(g, 0, 50*Millisecond, Second, 8*Second)}
	case useState:
		return Op{Do: pick(g, Update, Update, Decline, GetValue), Name: pick(g, "x", "x", "y")}
	default:
		return Op{Do: pick(g, Post, Post, Post, ReadTopic)}
	}
}

func (g *generator) chooseCall() Op {
	op := Op{Do: pick(g, Call, Call, Gather), For: pick(g, 0, 150*Millisecond, Second, 4*Second), Fails: g.oneIn(6)}
	switch node := 1 + g.IntN(g.program.Nodes); {
	case g.oneIn(4):
		op.Zone = ZoneOf(node)
	case op.Do == Call && g.oneIn(3):
		op.To = fmt.Sprint("n", node)
	}
	op.Idempotent = op.Do == Call && g.oneIn(3)
	return op
}

// varySend gives some messages a selector, and makes those with a key change a value.
func (g *generator) varySend(op Op) Op {
	switch {
	case op.Do != Send:
	case op.Key != "" && g.on[useState]:
		op.Script = slices.Concat([]Act{{Do: Apply}}, op.Script)
	case op.Key == "" && op.Kind == MsgPlain && g.on[useSelectors] && g.oneIn(2):
		node := 1 + g.IntN(g.program.Nodes)
		if op.To != Everyone {
			op.To = Chosen
			for !g.program.Handles(node, op.Kind) { // A message whose selector matches no handler outwaits every program.
				node = node%g.program.Nodes + 1
			}
		}
		op.Zone = ZoneOf(node)
	}
	return op
}
