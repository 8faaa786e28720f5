package packedjob

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// A relay keeps two orders: that of the rows with one subject, and that of the starts and cancellations of one job. It
// passes a page of rows to ApplyCancels, and the remaining rows to SendBySubject. A start that waits for the job which it
// replaces can do so for days, so only the rows of its job and of its ordering key stay behind it.

// concurrentCancels is how many jobs are canceled concurrently.
const concurrentCancels = 64

// ErrHeld is the error of a row that was not attempted.
var ErrHeld = outcome.NotDelivered(errors.New("an earlier message of the same job or subject has not been sent"))

// errWaiting replaces it behind a start that waits.
var errWaiting = outcome.NotDelivered(fmt.Errorf("an earlier message of the same job or key waits: %w", jobrecord.ErrNotStopped))

// IsWaiting reports whether the error of a row only means that a job which is being replaced has not stopped.
func IsWaiting(err error) bool { return errors.Is(err, jobrecord.ErrNotStopped) }

// Barriers keeps rows from overtaking the earlier ones that have not been sent.
type Barriers map[barrier]error

// barrier is a whole subject, or one of its ordering keys or jobs.
type barrier struct{ subject, key, job string }

// Add notes the outcome of a row, which is nil if it was sent.
func (b Barriers) Add(subject string, data []byte, err error) {
	if IsWaiting(err) {
		if key := parseOrderingKey(data); key != "" {
			b[barrier{subject: subject, key: key}] = errWaiting
		}
		if job := KeyOf(data); job != "" {
			b[barrier{subject: subject, job: job}] = errWaiting
		}
	} else if err != nil {
		b[barrier{subject: subject}] = ErrHeld
	}
}

// Check returns the error of a row that has to stay behind one of those.
func (b Barriers) Check(subject string, data []byte) error {
	if err := b[barrier{subject: subject}]; err != nil || len(b) == 0 {
		return err
	}
	return cmp.Or(b[barrier{subject: subject, key: parseOrderingKey(data)}], b[barrier{subject: subject, job: KeyOf(data)}])
}

func parseOrderingKey(data []byte) string {
	var m struct{ Header nats.Header }
	_ = json.Unmarshal(data, &m) // Sending a corrupt row fails.
	return m.Header.Get(wire.HeaderKey)
}

// Row is a committed row of an outbox.
type Row struct {
	wire.Row
	Subject string
	Data    []byte
	Err     error // why the row has to stay in the outbox
}

// Sender passes rows to jobs.SendPacked, and sets the error of each. It is called concurrently.
type Sender func([]*Row)

// ApplyCancels sends each cancellation together with the preceding starts of its job, which then need no message. It
// returns the other rows, and the starts that have failed and so block their subjects.
func ApplyCancels(rows []*Row, send Sender) (rest []*Row) {
	byJob := map[string][]*Row{}
	lastCancel := map[string]int{}
	for i, r := range rows {
		if key := KeyOf(r.Data); key != "" || IsCancel(r.Data) {
			byJob[key] = append(byJob[key], r)
			if IsCancel(r.Data) {
				lastCancel[key] = i
			}
		}
	}
	keys := slices.Sorted(maps.Keys(lastCancel))
	_ = flight.ForEach(concurrentCancels, len(keys), func(n int) error {
		applyCancelsOfJob(byJob[keys[n]], send)
		return nil
	})
	for i, r := range rows {
		key := KeyOf(r.Data)
		isApplied := key != "" && i < lastCancel[key] && r.Err == nil
		if !IsCancel(r.Data) && !isApplied {
			rest = append(rest, r)
		}
	}
	return rest
}

func applyCancelsOfJob(rows []*Row, send Sender) {
	hasFailed := func(r *Row) bool { return r.Err != nil }
	for {
		end := 1 + slices.IndexFunc(rows, func(r *Row) bool { return IsCancel(r.Data) })
		if end == 0 {
			return
		}
		if !slices.ContainsFunc(rows[:end], hasFailed) {
			send(rows[:end])
		}
		if i := slices.IndexFunc(rows[:end], hasFailed); i >= 0 {
			reason := ErrHeld
			if IsWaiting(rows[i].Err) {
				reason = errWaiting
			}
			for _, r := range rows {
				r.Err = cmp.Or(r.Err, reason)
			}
			return
		}
		rows = rows[end:]
	}
}

// SendBySubject sends the rows of each subject in order, except for those that have an error already or stay behind one.
func SendBySubject(rows []*Row, send Sender) {
	bySubject, barriers := map[string][]*Row{}, Barriers{}
	for _, r := range rows {
		r.Err = cmp.Or(r.Err, barriers.Check(r.Subject, r.Data))
		barriers.Add(r.Subject, r.Data, r.Err)
		if r.Err == nil {
			bySubject[r.Subject] = append(bySubject[r.Subject], r)
		}
	}
	subjects := slices.Sorted(maps.Keys(bySubject))
	_ = flight.ForEach(len(subjects), len(subjects), func(n int) error {
		send(bySubject[subjects[n]])
		return nil
	})
}
