package delivery

import (
	"errors"
	"time"

	"github.com/catga/catga-go/internal/wire"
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
// protocol version, and crashes is the number of its consecutive deliveries that ended without a result.
func Admit(version string, crashes int) error {
	switch {
	case version != "" && version != wire.Version:
		return errVersion
	case crashes >= maxCrashes:
		return errPoison
	}
	return nil
}
