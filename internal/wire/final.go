package wire

import (
	"encoding/base64"
	"encoding/json"
	"strings"

	"github.com/nats-io/nats.go"
)

// HeaderDeadPending holds a [FinalFailure] as JSON in base64, for the same reason as [SetLastError]. Its prefix makes
// every release remove it in a replay.
const HeaderDeadPending = "Catga-Dead-Pending"

// FinalFailure records that a message has failed for good, while its dead-letter hook or the write of its dead letter has
// yet to succeed. The handler of such a message does not run again. A FinalFailure is immutable.
type FinalFailure struct {
	Attempts int    `json:"n,omitempty"`
	Reason   string `json:"reason,omitempty"`
	Stack    string `json:"stack,omitempty"` // of a panic
}

// ParseFinalFailure returns nil unless the headers have a [HeaderDeadPending].
func ParseFinalFailure(h nats.Header) *FinalFailure {
	text := h.Get(HeaderDeadPending)
	if text == "" {
		return nil
	}
	f := &FinalFailure{}
	data, _ := base64.StdEncoding.DecodeString(text)
	_ = json.Unmarshal(data, f) // A damaged value loses only the details.
	return f
}

// Header returns the value of [HeaderDeadPending].
func (f *FinalFailure) Header() string { return base64.StdEncoding.EncodeToString(f.encode()) }

// Size returns the length of f as JSON, or 0 if f is nil.
func (f *FinalFailure) Size() int {
	if f == nil {
		return 0
	}
	return len(f.encode())
}

func (f *FinalFailure) encode() []byte {
	data, _ := json.Marshal(f) // Numbers and strings cannot fail to encode.
	return data
}

// Shorten returns f with as much text as fits into maxBytes of JSON. It gives up the stack first, and always keeps the
// attempts.
func (f *FinalFailure) Shorten(maxBytes int) *FinalFailure {
	if f.Size() <= maxBytes {
		return f
	}
	short := &FinalFailure{Attempts: f.Attempts, Reason: f.Reason}
	for short.Reason != "" && short.Size() > maxBytes {
		short.Reason = strings.ToValidUTF8(short.Reason[:len(short.Reason)/2], "")
	}
	return short
}
