package program

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// The operations on a state store with accounts and sessions. Each letter of [Accounts] names an account.
const (
	Transact   Verb = "transact"    // It reads all accounts, and appends its ID to those in Op.Name, if there are any.
	Scan       Verb = "scan"        // state.Store.WithPrefix for the prefix Op.Name
	Renew      Verb = "renew"       // It stores its ID in the session Op.Name, with the TTL Op.For.
	GetSession Verb = "get-session" // state.Store.Get
)

// These are the flags in the Op.Value of those operations.
const (
	// WithSend makes a [Transact] also start a job and send a keyed message.
	WithSend = 1 << iota
	// SecondForm makes a [Transact] use Store.Transact instead of UpdateMany, a [Scan] use Range, and a [GetSession] rewrite
	// the session with KeepTTL.
	SecondForm
)

// The keys of that store.
const (
	Accounts      = "abcd"
	AccountPrefix = "account."
	SessionPrefix = "session."
)

const (
	useTransactions = "transactions"
	useStateSend    = "state-send"
	useTTL          = "ttl"
)

// SendsWithState reports whether a program has a transaction with [WithSend].
func (p Program) SendsWithState() bool {
	return slices.ContainsFunc(p.Ops, func(op Op) bool { return op.Do == Transact && op.Value&WithSend != 0 })
}

// addTransactions inserts competing operations, also before each fault. It has a random source of its own, and leaves out
// the programs whose servers may have no space for another store.
func (g *generator) addTransactions() {
	p := &g.program
	if p.Does(Resize) {
		return
	}

	g.Rand = rand.New(rand.NewPCG(p.Seed, 91))
	var ops []Op
	for _, next := range p.Ops {
		for _, op := range g.chooseStoreBurst(next) {
			op.ID = fmt.Sprint("tx", len(ops))
			if len(ops)%2 == 1 {
				op.Value |= SecondForm
			}
			op.Wait = next.Wait * pick[Duration](g, 0, 1, 2, 2) / 2
			next.Wait -= op.Wait
			ops = append(ops, op)
		}
		ops = append(ops, next)
	}
	p.Ops = ops
}

func (g *generator) chooseStoreBurst(next Op) (ops []Op) {
	feature := pickEnabled(g, "", useTransactions, useTTL)
	isDue := next.Do.IsFault() || g.oneIn(5)
	if feature == "" || next.Batch != 0 || !isDue {
		return nil
	}

	for range 2 + g.IntN(3) {
		op := g.chooseStoreOp(feature)
		if op.Do == Transact && g.on[useStateSend] && !g.oneIn(4) {
			op.Value = WithSend
		}
		op.Node = g.IntN(g.program.Nodes + 1)
		if g.on[useDeadline] && g.oneIn(3) {
			op.Deadline = g.program.Latency * Duration(1+g.IntN(16)) / 2
		}
		ops = append(ops, op)
	}
	return ops
}

func (g *generator) chooseStoreOp(feature string) Op {
	session := SessionPrefix + pick(g, "x", "x", "y")
	switch {
	case g.oneIn(5):
		return Op{Do: Scan, Name: pick(g, "", AccountPrefix)}
	case feature == useTransactions:
		return Op{Do: Transact, Name: pick(g, "", "a", "d", "ab", "cd", "bc", Accounts)}
	case g.oneIn(3):
		return Op{Do: Renew, Name: session, For: pick(g, 100*Millisecond, Second, 4*Second, 30*Second)}
	}
	return Op{Do: GetSession, Name: session}
}
