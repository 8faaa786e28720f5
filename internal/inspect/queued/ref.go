package queued

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// The two parts of the family [wire.Delayed].
const (
	delayedFamily wire.Family = "delayed"
	retryFamily   wire.Family = "retry"
)

// DelayedCursor makes a listing skip all queues but that of the delayed messages.
const DelayedCursor = string(delayedFamily) + ".0"

// families returns the families of queues in the order in which they are listed. Messages move from later
// families to earlier ones.
func families() []wire.Family {
	return []wire.Family{
		wire.EventLog, wire.LaneQueue, wire.WorkQueue, wire.Mailbox, wire.Keyed, wire.Due, retryFamily, delayedFamily,
	}
}

// queueName identifies a queue. The part is a kind, a node or a partition, and is empty for the queues in LATER.
type queueName struct {
	family wire.Family
	part   string
}

func (n queueName) isValid() bool {
	switch n.family {
	case wire.WorkQueue, wire.LaneQueue:
		return wire.CheckKind(n.part) == nil
	case wire.EventLog:
		_, _, isSubscription := wire.ParseSubscriptionKind(n.part)
		return isSubscription && wire.CheckKind(n.part) == nil
	case wire.Mailbox:
		return wire.CheckNode(n.part) == nil
	case wire.Keyed:
		p, err := strconv.Atoi(n.part)
		return err == nil && p >= 0 && p < wire.Partitions && n.part == strconv.Itoa(p)
	default:
		return n.part == "" && slices.Contains(families(), n.family)
	}
}

// position is a stream sequence in a queue. Its text is the reference of a message, such as work.order.place.1797505.
type position struct {
	queueName
	seq uint64
}

func (p position) String() string {
	return strings.TrimSuffix(p.family.Relative(p.part), ".") + "." + strconv.FormatUint(p.seq, 10)
}

func parseRef(ref string) (position, error) {
	dot := strings.LastIndexByte(ref, '.')
	family, part, _ := strings.Cut(ref[:max(dot, 0)], ".")
	seq, err := strconv.ParseUint(ref[dot+1:], 10, 63)
	p := position{queueName{wire.Family(family), part}, seq}
	if err != nil || !p.isValid() {
		return p, outcome.Invalid(fmt.Errorf("%.200q is not the reference of a queued message: copy it from a listing", ref))
	}
	return p, nil
}

// cursor is where a scan resumes. The reference of a message is a cursor in the order of a listing.
type cursor struct {
	position
	downstream bool // see scan.run
}

const downstreamPrefix = "~"

func (c cursor) String() string {
	if c.downstream {
		return downstreamPrefix + c.position.String()
	}
	return c.position.String()
}

func parseCursor(text string) (c cursor, err error) {
	text, c.downstream = strings.CutPrefix(text, downstreamPrefix)
	c.position, err = parseRef(text)
	return c, err
}
