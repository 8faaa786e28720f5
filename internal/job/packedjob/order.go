package packedjob

import (
	"errors"
	"maps"
	"slices"

	"github.com/catga/catga-go/internal/natsio/flight"
)

// A relay keeps two orders: that of the rows with one subject, and that of the starts and cancellations of one job. It
// passes a page of rows to ApplyCancels, and the remaining rows to SendBySubject.

// concurrentCancels is how many jobs are canceled concurrently.
const concurrentCancels = 64

// ErrHeld is the error of a row that was not attempted.
var ErrHeld = errors.New("the row waits for an earlier one of its job or subject")

// Row is a committed row of an outbox.
type Row struct {
	ID      int64
	Subject string
	Data    []byte
	Err     error // why the row has to stay in the outbox
}

// Sender passes rows to jobs.SendPacked, and sets the error of each. It is called concurrently.
type Sender func([]*Row)

func hasFailed(r *Row) bool { return r.Err != nil }

func holdAll(rows []*Row) {
	for _, r := range rows {
		if r.Err == nil {
			r.Err = ErrHeld
		}
	}
}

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
	for {
		end := 1 + slices.IndexFunc(rows, func(r *Row) bool { return IsCancel(r.Data) })
		if end == 0 {
			return
		}
		if !slices.ContainsFunc(rows[:end], hasFailed) {
			send(rows[:end])
		}
		if slices.ContainsFunc(rows[:end], hasFailed) {
			holdAll(rows)
			return
		}
		rows = rows[end:]
	}
}

// SendBySubject sends the rows of each subject in order, up to the first one that has an error already.
func SendBySubject(rows []*Row, send Sender) {
	bySubject := map[string][]*Row{}
	for _, r := range rows {
		bySubject[r.Subject] = append(bySubject[r.Subject], r)
	}
	subjects := slices.Sorted(maps.Keys(bySubject))
	_ = flight.ForEach(len(subjects), len(subjects), func(n int) error {
		ready := bySubject[subjects[n]]
		if i := slices.IndexFunc(ready, hasFailed); i >= 0 {
			holdAll(ready[i:])
			ready = ready[:i]
		}
		if len(ready) > 0 {
			send(ready)
		}
		return nil
	})
}
