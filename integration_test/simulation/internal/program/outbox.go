package program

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
