package read

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// Witness tells whether a reply that does not name its server has come from the real leader of a stream.
type Witness struct {
	reader
	since    time.Time
	isSingle bool
	stop     func() // ends the work of Prepare, if any
}

// NewWitness returns the witness for requests that are sent from now on. The caller must close it.
func NewWitness(nc *nats.Conn, stream string) *Witness { return readerOf(nc, stream).newWitness() }

func (r reader) newWitness() *Witness {
	return &Witness{reader: r, since: time.Now(), isSingle: IsSingleServer(r.nc)}
}

// Prepare renews an expiring lease concurrently with the request, so that Vouch needs no round trip of its own.
func (w *Witness) Prepare(ctx context.Context) {
	if w.isSingle {
		return
	}
	l := w.currentLease()
	answered := w.since.Add(2 * l.roundTrip)
	if l.isContested || l.covers(answered) {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	var renewal sync.WaitGroup
	renewal.Go(func() { _ = w.surveyLeader(ctx, answered) }) // Vouch repeats it after an error.
	w.stop = func() {
		cancel()
		renewal.Wait()
	}
}

// Vouch reports whether the leader has had no rival since w was created.
func (w *Witness) Vouch(ctx context.Context) (bool, error) { return w.vouchUntil(ctx, time.Now()) }

func (w *Witness) vouchUntil(ctx context.Context, end time.Time) (bool, error) {
	if w.isSingle || IsSingleServer(w.nc) { // Only a connected client can tell.
		return true, nil
	}
	if w.currentLease().isContested { // The reads that follow find out when that is over.
		return false, nil
	}
	err := w.surveyLeader(ctx, end)
	return w.currentLease().wasSole(w.since, end), err
}

// Close ends a renewal that is no longer needed.
func (w *Witness) Close() {
	if w.stop != nil {
		w.stop()
	}
}
