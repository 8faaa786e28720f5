package groups

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/events"
	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// These are the RPC kinds that a dispatcher sends to workers. User kinds never start with a dash.
const (
	// runKind asks a worker to run an event. The request is an assignment, and the reply is a result.
	runKind = "-event"
	// statusKind asks for a report if the assignment has no Seq. Otherwise it awaits the result of a running event.
	statusKind = "-events"
)

// assignment is a dispatcher's request to a worker.
type assignment struct {
	Reader wire.Reader `json:"reader"`
	events.Run
	Fence uint64 `json:"fence,omitempty"`

	event *streams.Message // nil if the worker has to read it from the stream
}

// status says what happened to an event at a worker.
type status string

const (
	statusDone       status = "done"   // handled or dead-lettered
	statusFailed     status = "failed" // retry after the backoff
	statusMissing    status = "gone"   // the stream has removed the event
	statusRefused    status = "busy"   // the handler was not started
	statusStopped    status = "closed" // the node shut down before the handler finished
	statusSuperseded status = "old"    // a newer dispatcher has taken over
)

// result is the outcome of an assignment.
type result struct {
	Is      status        `json:"is"`
	Backoff time.Duration `json:"backoff,omitempty"`
	Snoozed bool          `json:"snoozed,omitempty"` // the attempt does not count as a failure
	offer
}

// attemptsAfter returns the retry state after a result with statusFailed. Only consecutive crashes count, as in a work
// queue.
func (r result) attemptsAfter(before events.Attempts, now time.Time) events.Attempts {
	after := events.Attempts{Failures: before.Failures, RetryAt: now.Add(r.Backoff).UnixMilli()}
	if !r.Snoozed {
		after.Failures++
	}
	return after
}

// offer holds the limits with which a worker has registered a subscription.
type offer struct {
	Slots        int           `json:"slots,omitempty"`
	ClusterLimit int           `json:"limit,omitempty"`
	Rate         int           `json:"rate,omitempty"`
	Per          time.Duration `json:"per,omitempty"`
}

// report tells a new dispatcher what a worker knows.
type report struct {
	Superseded bool              `json:"old,omitempty"`
	Running    []events.Run      `json:"running,omitempty"`
	Finished   []events.Run      `json:"finished,omitempty"`
	Fence      uint64            `json:"fence,omitempty"` // the highest fencing token that the worker has seen
	Offers     map[string]offer  `json:"offers,omitempty"`
	Patterns   map[string]string `json:"patterns,omitempty"` // by kind, in case NATS has lost the checkpoint
}

// encode returns a as a line of JSON. The event follows as length-prefixed fields, because headers need not be UTF-8:
// the subject, the body, and then a name and a value for each header.
func (a assignment) encode() []byte {
	out := append(encodeJSON(a), '\n')
	if a.event == nil {
		return out
	}
	out = appendField(appendField(out, a.event.Subject), a.event.Data)
	_, foreign := a.Reader.Split() // Its key function may read any header.
	for name, values := range a.event.Header {
		if foreign == "" && wire.IsNATSHeader(name) && name != wire.HeaderMsgID {
			continue
		}
		for _, value := range values {
			out = appendField(appendField(out, name), value)
		}
	}
	return out
}

func appendField[T string | []byte](out []byte, field T) []byte {
	return append(binary.AppendUvarint(out, uint64(len(field))), field...)
}

// decodeAssignment is the inverse of encode. A malformed event is left out.
func decodeAssignment(data []byte) assignment {
	line, rest, _ := bytes.Cut(data, []byte{'\n'})
	a := decodeJSON[assignment](line)
	var fields [][]byte
	for len(rest) > 0 {
		size, n := binary.Uvarint(rest)
		if n <= 0 || size > uint64(len(rest)-n) {
			return a
		}
		end := n + int(size)
		fields, rest = append(fields, rest[n:end:end]), rest[end:]
	}
	if len(fields) == 0 || len(fields)%2 != 0 {
		return a
	}
	a.event = &streams.Message{
		Subject: string(fields[0]), Data: fields[1], Seq: a.Seq, Time: time.Unix(0, a.Time), Header: nats.Header{},
	}
	for i := 2; i < len(fields); i += 2 {
		a.event.Header.Add(string(fields[i]), string(fields[i+1]))
	}
	return a
}

func decodeJSON[T any](data []byte) (v T) {
	_ = json.Unmarshal(data, &v) // Malformed input decodes as the zero value.
	return v
}

func encodeJSON(v any) []byte {
	data, _ := json.Marshal(v) // Numbers and strings cannot fail to encode.
	return data
}
