package program

import (
	"fmt"
	"math/rand/v2"
)

// Relay packs starts and cancellations of a job of its own, and sends them as the relay of an outbox does. After Op.For it
// sends them again, like the successor of a relay that has crashed before deleting them. Op.Name says what the rows are.
const Relay Verb = "relay"

// The rows of [Relay].
const (
	StartAndCancel  = "start+cancel" // in one page
	CancelAndStart  = "cancel+start" // in one page
	StartThenCancel = "start,cancel" // in two pages
)

const useOutbox = "outbox"

func (g *generator) chooseRelay() Op {
	return Op{Do: Relay, Name: pick(g, StartAndCancel, CancelAndStart, StartThenCancel), For: pick(g, 0, Second)}
}

// RepeatRow relays the row of a reminder, displaces the reminder as Op.Name says, and relays the row again after Op.For.
const RepeatRow Verb = "repeat-row"

// The ways in which [RepeatRow] displaces its reminder.
const (
	MovedByRow    = "row"
	MovedBySend   = "send"
	MovedAndFired = "fired" // by a row that is due long before the repeat
	Canceled      = "cancel"
)

const useRepeatedRow = "repeated-row"

// addRepeatedRows inserts its operations into a finished program, often just before a fault. It has a random source of its own.
func (g *generator) addRepeatedRows() {
	if !g.on[useRepeatedRow] {
		return
	}

	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 67))
	var ops []Op
	for _, next := range g.program.Ops {
		isChosen := g.oneIn(15) || (next.Do.IsFault() && g.oneIn(3))
		if isChosen && next.Batch == 0 && next.Wait > 0 {
			op := Op{
				Do: RepeatRow, Node: g.IntN(g.program.Nodes + 1), Wait: next.Wait * pick[Duration](g, 0, 1, 2) / 2,
				Name: pick(g, MovedByRow, MovedBySend, MovedAndFired, Canceled),
				For:  pick(g, 0, Second, 5*Second, 130*Second), // The last one outlasts the deduplication window.
				ID:   fmt.Sprint("row", len(ops)),
			}
			next.Wait -= op.Wait
			ops = append(ops, op)
		}
		ops = append(ops, next)
	}
	g.program.Ops = ops
}
