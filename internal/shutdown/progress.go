// Package shutdown decides for how long the steps of a graceful shutdown wait for NATS.
package shutdown

// Progress is what a leaving node has yet to complete.
type Progress struct {
	// Handlers counts the handlers and dead-letter hooks that are running the application's code.
	Handlers int
	// Outcomes counts the jobs whose function has returned, and whose outcome is being stored.
	Outcomes int
	// Acks counts the messages that have finished during the shutdown, and whose ack or retry NATS has not confirmed.
	Acks int
	// Checkpoints counts the checkpoints that may lack a message that has finished during the shutdown.
	Checkpoints int
}

// Unconfirmed returns the number of writes without which a finished message would run again.
func (p Progress) Unconfirmed() int { return p.Outcomes + p.Acks + p.Checkpoints }

// Wait says what a step of a shutdown waits for.
type Wait int

const (
	// ForApplication is a wait for the application's functions, or for other nodes.
	ForApplication Wait = iota
	// ForHandlers is a wait for the application, and then for NATS to store the results of its handlers.
	ForHandlers
	// ForConfirmations is a wait for NATS that succeeds immediately if nothing is unconfirmed.
	ForConfirmations
	// ForReply is a wait for NATS whose success proves that NATS has answered.
	ForReply
)

// isForNATS reports whether only NATS is holding up a step.
func (w Wait) isForNATS(p Progress) bool {
	if w == ForHandlers {
		return p.Handlers == 0 && p.Outcomes+p.Acks > 0
	}
	return w != ForApplication
}
