package wire

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// HeaderRow names the [Row] from which a delayed message or an event was sent. In a receipt, it names the last row that
// is obsolete.
const HeaderRow = "Catga-Row"

// NoRow is the [HeaderRow] of a delayed message that was sent directly. One without the header may come from any row.
const NoRow = "-"

// Row identifies a row of an outbox. A packed message that no relay has numbered is the only row of an outbox with a random
// name.
//
// The JSON form is a part of packed messages, so its field names must not change.
type Row struct {
	Outbox string    `json:"outbox"`
	ID     int64     `json:"id,omitempty"`  // increases with the commits of the outbox
	Time   time.Time `json:"time,omitzero"` // when the row was written, by the server's clock; zero if that is unknown
}

// String returns the value of [HeaderRow]: the ID, the time in Unix nanoseconds or 0, and the outbox.
func (r Row) String() string {
	var nanos int64
	if !r.Time.IsZero() {
		nanos = r.Time.UnixNano()
	}
	return fmt.Sprintf("%d %d %s", r.ID, nanos, r.Outbox)
}

// ParseRow is the inverse of [Row.String]. It returns the zero Row for any other text.
func ParseRow(text string) Row {
	fields := strings.SplitN(text, " ", 3)
	if len(fields) < 3 {
		return Row{}
	}

	id, idErr := strconv.ParseInt(fields[0], 10, 64)
	nanos, timeErr := strconv.ParseInt(fields[1], 10, 64)
	if idErr != nil || timeErr != nil {
		return Row{}
	}

	r := Row{Outbox: fields[2], ID: id}
	if nanos != 0 {
		r.Time = time.Unix(0, nanos)
	}
	return r
}

// ReceiptSubject returns the subject of a receipt in LATER, given the hash of a message's ID and a hash of its subject and
// its outbox. Both may be wildcards. No escaped name collides with it.
func (c Cluster) ReceiptSubject(id, source string) string {
	return c.Subject(Delayed, id+".=sent."+source)
}
