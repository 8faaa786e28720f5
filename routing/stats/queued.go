package stats

import (
	"time"

	"github.com/nats-io/nats.go"
)

// Raw is an encoded message or reply, together with its kind and content type.
type Raw struct {
	Name        string // kind of the message
	ContentType string // media type of Data; empty means application/json
	Data        []byte // encoded body
}

// Kind returns the kind of the message.
func (r Raw) Kind() string { return r.Name }

// QueuedState says why a [QueuedMessage] is waiting.
type QueuedState string

// The states of a queued message.
const (
	QueuedReady    QueuedState = "ready"    // It is due, and waits for its turn or for the end of a pause.
	QueuedDelayed  QueuedState = "delayed"  // It waits for the time that After, At or Snooze has set.
	QueuedRetrying QueuedState = "retrying" // It has failed, and waits for the end of its backoff or of a later Snooze.
)

// QueuedMessage is a durable message whose handler is not running.
type QueuedMessage struct {
	// Ref identifies the message in Get, RunNow, Drop and QueuedFilter.Cursor. It is opaque and safe to use in a URL. A
	// message gets a new Ref when it moves to another queue, for example because it has become due. After ErrNotQueued,
	// search for its ID again.
	Ref      string
	State    QueuedState
	Kind     string // for an event, the kind of its subscription, such as billing.on.order.paid
	Group    string // consumer group for which an event is waiting, or empty
	ID       string
	Key      string      // ordering key, or empty
	Lane     string      // lane, or empty
	Node     string      // node to whose mailbox the message is addressed, or empty
	From     string      // node that sent the message
	Failures int         // number of failed attempts
	Sent     time.Time   // when it was first stored or, after a delay, when it became due
	Due      time.Time   // when its delay or backoff ends; zero if it is ready
	Message  Raw         // encoded body; the Name of an event is its own kind, or its subject in a foreign stream
	Header   nats.Header // headers that its sender has set
	// DropOnly reports that DeadLetter refuses the message, because it has several recipients, as a delayed event does.
	DropOnly bool
}

// QueuedFilter selects the queued messages that match all of its non-zero fields.
type QueuedFilter struct {
	// Events are searched only if Kind names a subscription, such as billing.on.order.paid, or if Group names a consumer
	// group. They can be found and removed even while the group is down.
	Kind  string
	Group string
	Key   string
	Lane  string
	Node  string
	ID    string
	State QueuedState
	// Header requires a value for each of these headers. The names are case-insensitive.
	Header map[string]string
	// SentBefore selects the messages that were sent before this time. Use the same time for Count and DropAll, so that
	// a confirmation does not cover newer messages.
	SentBefore time.Time
	// Cursor continues a listing: it is the Ref of the last message of the previous page, or a QueuedProgress.Cursor.
	Cursor string
	// Limit is the maximum number of messages. Default: no limit.
	Limit int
	// All confirms that DropAll may run without a Kind, Group, Key, Lane, Node, ID or Header.
	All bool
	// Progress is called on the caller's goroutine after each batch of up to 1,000 messages. Default: none.
	Progress func(QueuedProgress)
}

// QueuedProgress reports how far a search has come.
type QueuedProgress struct {
	Scanned int    // messages that were examined
	Matched int    // how many of those have matched
	Cursor  string // the QueuedFilter.Cursor that resumes the search here
}
