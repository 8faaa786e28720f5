package delivery

import (
	"cmp"
	"errors"
	"time"

	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
)

const (
	// maxCrashes is how many consecutive deliveries of a message may end without its handler returning. After that, it is
	// a poison message that presumably crashes its nodes.
	maxCrashes = 8
	// DeadLetterRetryDelay is the backoff after a dead letter could not be stored, or after its hook has failed.
	DeadLetterRetryDelay = 30 * time.Second
	// ParkRetryDelay is how long a job waits on its node after its timer could not be stored.
	ParkRetryDelay = 5 * time.Second
)

var (
	errPoison = errors.New("delivered too often without a result: its handler crashes the process, " +
		"the node lost its connection each time, or the dead-letter stream was full")
	errVersion = errors.New("a newer version of the protocol: update the nodes, then replay it")
)

// Admit returns nil if a message may run, and otherwise the reason why it must become a dead letter. version is its
// protocol version, crashes is the number of its consecutive deliveries that ended without a result, and final is set if
// it has already failed for good.
func Admit(version string, crashes int, final *wire.FinalFailure) error {
	switch {
	case final != nil:
		return restoredError{final}
	case version != "" && version != wire.Version:
		return errVersion
	case crashes >= maxCrashes:
		return errPoison
	}
	return nil
}

// restoredError is the reason of a final failure. Only its text and the stack of a panic have survived.
type restoredError struct{ *wire.FinalFailure }

func (e restoredError) Error() string {
	return cmp.Or(e.Reason, "it has failed for good, but there was no space to keep the error")
}

func (e restoredError) Unwrap() error {
	if e.Stack == "" {
		return nil
	}
	return &handler.PanicError{Value: e.Reason, Stack: e.Stack}
}
