package queued

import (
	"strings"

	"github.com/catga/catga-go/internal/wire"
)

// CursorBefore returns the cursor that makes a listing begin at a sequence of the queue that holds a subject.
func CursorBefore(c wire.Cluster, subject string, seq uint64) string {
	return position{queueOf(c, subject), seq - 1}.String()
}

// queueOf returns the queue that holds the due messages of a subject.
func queueOf(c wire.Cluster, subject string) queueName {
	family, part := c.ParseSubject(subject)
	if family == wire.Mailbox {
		part, _, _ = strings.Cut(part, ".")
	}
	return queueName{family, part}
}
