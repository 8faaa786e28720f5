package program

import "math/rand/v2"

// The operations around one due time. They run concurrently after the program. Op.For says how long after [DueLead] before
// that time they begin.
const (
	// ChangeDue changes something that is due then, by the path Op.Name. Op.Effect strikes its write, and Op.Deadline ends
	// its first attempt.
	ChangeDue Verb = "change-due"
	// MoveFiring makes the server Op.Server hand over its streams.
	MoveFiring Verb = "move-firing"
	// CrowdDue adds Op.Value messages with that due time. Its Op.For is how long the server needs to fire a message.
	CrowdDue Verb = "crowd-due"
)

// The paths of [ChangeDue].
const (
	BySend     = "send"
	ByBatch    = "batch"
	ByOutbox   = "outbox"
	ByCancel   = "cancel"     // and then Send
	ByDrop     = "drop"       // and then Send
	ToFaster   = "faster"     // a daily schedule
	ToSlower   = "slower"     // a schedule for every minute
	ToRepeated = "repeated"   // an @at schedule
	ByRemoval  = "unschedule" // and then Schedule
	ByPause    = "pause"      // and then ResumeSchedule and Schedule
	ByPush     = "push"       // to a job whose AwaitAny times out then
)

// DueLead is how long before the due time the earliest change begins.
const DueLead = Second

const useFallingDue = "falling-due"

// IsAimedAtDue reports whether v is one of the operations around a due time.
func (v Verb) IsAimedAtDue() bool { return v == ChangeDue || v == MoveFiring || v == CrowdDue }

// addFallingDue leaves out the programs whose servers may have no space for a crowd.
func (g *generator) addFallingDue() {
	p := &g.program
	if !g.on[useFallingDue] || p.Advances || p.Does(Resize) {
		return
	}

	g.Rand = rand.New(rand.NewPCG(p.Seed, 61))
	p.Ops = append(p.Ops, Op{Do: CrowdDue, Value: pick(g, 0, 50, 200), For: pick(g, 5*Millisecond, 20*Millisecond)})
	if p.Servers > 0 && g.IntN(3) == 0 {
		p.Ops = append(p.Ops, Op{Do: MoveFiring, Server: 1 + g.IntN(p.Servers), For: DueLead + pick(g, 0, 300*Millisecond, Second)})
	}

	for _, path := range []string{BySend, ByBatch, ByOutbox, ByCancel, ByDrop, ToFaster, ToSlower, ToRepeated, ByRemoval, ByPause, ByPush} {
		op := Op{Do: ChangeDue, Name: path, For: DueLead + pick[Duration](g, -100, -10, -2, 0, 2, 50, 260, 500)*Millisecond}
		switch g.IntN(4) {
		case 0:
			op.Effect = pick(g, LoseRequest, LoseReply)
		case 1: // The write begins before the due time, and arrives after it.
			op.Effect = Stall
			op.For = DueLead - 400*Millisecond
			if isRemoval := path == ByCancel || path == ByDrop || path == ByRemoval; !isRemoval {
				op.Deadline = pick(g, 0, 1200*Millisecond) // See the known limits in docs/guarantees.md.
			}
		}
		p.Ops = append(p.Ops, op)
	}
}
