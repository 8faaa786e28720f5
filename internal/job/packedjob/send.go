package packedjob

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/outcome"
)

// The timing of the relays of packages sqltx and state.
const (
	SendTimeout    = 3 * time.Second // per page; an unresponsive subject delays the others for this long
	SubjectBackoff = time.Second     // how long a subject is skipped after NATS rejected its first message
	ResignAfter    = 5 * time.Second // of errors of the outbox, because another node may still reach it
	WarnInterval   = time.Minute
)

// errCorrupt is the error of a row that does not contain a packed message.
var errCorrupt = errors.New("the message column is corrupt")

// IsUnsendable reports whether retrying a row can never succeed. A relay keeps such a row but skips it: a retry would block
// the subject forever, and deleting the row would lose a committed message.
func IsUnsendable(err error) bool {
	return errors.Is(err, outcome.ErrTooLarge) || errors.Is(err, errCorrupt)
}

// packed is cluster.Packed, which this package cannot import.
type packed interface {
	~struct {
		Subject string
		Data    []byte
	}
}

// addIdentity returns the data of a plain message with the field "row", which keeps a repeat from replacing a newer delayed
// message. A job needs none, because its record serves that purpose.
func (r *Row) addIdentity() []byte {
	if !bytes.HasPrefix(r.Data, []byte(`{"to":`)) {
		return r.Data
	}

	identity, _ := json.Marshal(r.Row) // These types cannot fail.
	return slices.Concat([]byte(`{"row":`), identity, []byte(","), r.Data[1:])
}

// SendRows sends rows in order, and records the error of each. sendPacked returns the result of jobs.SendPacked, and the
// errors of the messages if that is a BatchError.
func SendRows[P packed](rows []*Row, sendPacked func([]P) (each []error, err error)) {
	messages := make([]P, len(rows))
	for i, r := range rows {
		messages[i] = P{Subject: r.Subject, Data: r.addIdentity()}
	}

	each, err := sendPacked(messages)
	for i, r := range rows {
		r.Err = err
		if each != nil {
			r.Err = each[i]
		}
	}
	if err == nil || each != nil {
		return
	}

	// One corrupt row makes SendPacked reject all of them, so send the rows before it separately.
	if i := slices.IndexFunc(rows, func(r *Row) bool { return !json.Valid(r.Data) }); i >= 0 {
		rows[i].Err = errCorrupt
		if i > 0 {
			SendRows(rows[:i], sendPacked)
		}
	}
}
