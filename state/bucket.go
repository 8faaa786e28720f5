package state

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	mathrand "math/rand/v2"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/streams"
)

const (
	// callTimeout is the timeout of a call. It outlasts a NATS leader election, which takes 4 to 9 s.
	callTimeout = 10 * time.Second
	// pollInterval is how often Watch polls, because a new stream leader does not republish its predecessor's writes.
	pollInterval = time.Second
	// maxBackoff caps the exponential backoff after a conflict. It is long enough for hundreds of processes to
	// update one key concurrently without timing out.
	maxBackoff = 500 * time.Millisecond

	pageSize, pageBytes = 256, 1 << 20 // the limits of one read

	headerOperation = "KV-Operation" // marks a tombstone
)

// bucket is a JetStream KV bucket.
type bucket struct {
	nc      *nats.Conn
	js      jetstream.JetStream
	name    string
	stream  string
	subject string // the prefix of the subjects of keys
	feed    string // the prefix of the subjects on which the server republishes changes

	queues sync.Map // by subject, a channel that is closed when the last queued caller returns
}

// streamConfig returns the configuration of the bucket's stream.
func (b *bucket) streamConfig() jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: b.stream, Subjects: []string{b.subject + ">"}, Discard: jetstream.DiscardNew, MaxMsgsPerSubject: 1,
		AllowDirect: true, AllowRollup: true, // Every KV bucket has these settings.
		RePublish: &jetstream.RePublish{Source: b.subject + ">", Destination: b.feed + ">", HeadersOnly: true},
	}
}

// isAbsent reports whether m means that the key has no value.
func isAbsent(m streams.Message) bool { return m.Seq == 0 || m.Header.Get(headerOperation) != "" }

// readLatest reads the message under a subject from the stream leader. It returns the zero message if there is none.
func (b *bucket) readLatest(ctx context.Context, subject string) (m streams.Message, err error) {
	err = streams.Patiently(ctx, func(ctx context.Context) (err error) {
		m, _, err = streams.Get(ctx, b.nc, b.stream, streams.Query{LastBySubj: subject})
		return err
	})
	return m, err
}

// editFunc returns the new value of a key, or nil to delete it. If applied is set, the message given to By has already
// changed the value, and the result is ignored.
type editFunc func(old streams.Message, applied bool) ([]byte, error)

// readModifyWrite performs a read-modify-write of a subject, and starts over after a conflict. Callers in one process
// queue up per subject, because they would otherwise keep invalidating each other's reads.
func (b *bucket) readModifyWrite(ctx context.Context, subject string, by []Option, edit editFunc) (err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ended := make(chan struct{})
	defer close(ended)
	before, busy := b.queues.Swap(subject, ended)
	defer b.queues.CompareAndDelete(subject, ended)
	if busy {
		select {
		case <-before.(chan struct{}):
		case <-ctx.Done(): // The next caller starts early, which costs it a conflict at worst.
			return fmt.Errorf("timed out behind earlier changes of this key: %w", outcome.Ended(ctx))
		}
	}
	unackedID := "" // the ID of a write that got no reply and may be stored
	defer func() {
		if err != nil && unackedID != "" {
			err = fmt.Errorf("%w: %w", cluster.ErrUnknown, err)
		}
	}()
	for backoff := time.Millisecond; ; backoff = min(2*backoff, maxBackoff) {
		old, err := b.readLatest(ctx, subject)
		switch {
		case err != nil:
			return err
		case unackedID != "" && old.Header.Get(jetstream.MsgIDHeader) == unackedID:
			return nil
		case unackedID != "" && len(by) == 0:
			return errors.New("NATS did not acknowledge the write, and the value has changed since")
		}
		unackedID = "" // If the write was stored, the By header reveals it.
		last, applied := lastWriter(old.Header), false
		for _, o := range by {
			if applied, err = o.by.checkAgainst(last); err != nil {
				return err
			}
			last = o.by
		}
		data, err := edit(old, applied)
		if err != nil || applied || data == nil && isAbsent(old) {
			return err
		}
		m := &nats.Msg{Subject: subject, Data: data, Header: nats.Header{jetstream.MsgIDHeader: {rand.Text()}}}
		if data == nil {
			m.Header.Set(headerOperation, "DEL")
		}
		if last.seq > 0 {
			m.Header.Set(headerBy, last.String())
		}
		answered, err := b.compareAndSwap(ctx, m, old.Seq)
		if !answered {
			unackedID = m.Header.Get(jetstream.MsgIDHeader)
		}
		if !errors.Is(err, errConflict) || !streams.Wait(ctx, mathrand.N(backoff)) {
			return err
		}
	}
}

var (
	errConflict = errors.New("too many concurrent changes of this key")
	errPending  = errors.New("an earlier write of this key is still being replicated")
)

// compareAndSwap stores m if its subject is still at revision, and otherwise returns errConflict. If answered is false,
// an attempt got no reply, so m may be stored despite an error.
func (b *bucket) compareAndSwap(ctx context.Context, m *nats.Msg, revision uint64) (answered bool, err error) {
	answered = true
	err = streams.Patiently(ctx, func(ctx context.Context) error {
		_, err := b.js.PublishMsg(ctx, m, jetstream.WithExpectLastSequencePerSubject(revision), jetstream.WithRetryAttempts(0))
		if streams.MayBeStored(err) {
			answered = false
		}
		if !answered && streams.Code(err) == jetstream.JSErrCodeStreamWrongLastSequenceConstant {
			return errPending // The write in progress may be the previous attempt.
		}
		return streams.Unanswered(b.nc, err, m.Subject)
	})
	switch {
	case streams.Changed(err):
		err = errConflict
	case streams.Code(err) == streams.CodeFull:
		return true, fmt.Errorf("%w: enlarge it with `nats stream edit %s --max-bytes` (%w)", cluster.ErrFull, b.stream, err)
	case errors.Is(err, nats.ErrMaxPayload):
		err = fmt.Errorf("%w: the value has %d bytes, and the NATS server accepts %d including headers",
			cluster.ErrTooLarge, len(m.Data), b.nc.MaxPayload())
	}
	return answered, err
}

// readAfter returns the next messages after a revision, in order. It returns none at the end of the stream.
func (b *bucket) readAfter(ctx context.Context, revision uint64) (some []streams.Message, err error) {
	patient, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = streams.Patiently(patient, func(limited context.Context) error {
		// Only the leader knows for certain whether a message follows. The rest of the page may come from any replica.
		next, ok, err := streams.Get(limited, b.nc, b.stream, streams.Query{Seq: revision + 1, NextBySubj: b.subject + ">"})
		if err != nil || !ok {
			return err
		}
		more, err := streams.Page(ctx, b.nc, b.stream, streams.Query{Seq: next.Seq + 1, NextBySubj: b.subject + ">", Batch: pageSize, MaxBytes: pageBytes})
		some = append([]streams.Message{next}, more...)
		return err
	})
	return some, err
}

// readAll returns the latest message of each subject.
func (b *bucket) readAll(ctx context.Context) (map[string]streams.Message, error) {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var is jetstream.StreamState
	err := streams.Patiently(limited, func(ctx context.Context) error {
		s, err := b.js.Stream(ctx, b.stream)
		if err == nil {
			is = s.CachedInfo().State
		}
		return streams.Unanswered(b.nc, err, "$JS.API.STREAM.INFO."+b.stream)
	})
	latest := map[string]streams.Message{}
	// A value that changes during the read moves past LastSeq, so the loop also counts the subjects.
	for revision := uint64(0); err == nil && (revision < is.LastSeq || uint64(len(latest)) < is.NumSubjects); {
		var some []streams.Message
		if some, err = b.readAfter(ctx, revision); len(some) == 0 {
			break // Some keys were removed during the read.
		}
		for _, m := range some {
			latest[m.Subject], revision = m, m.Seq
		}
	}
	return latest, err
}

// followChanges yields the latest message of each subject and then each change, in storage order. An error ends the
// sequence.
func (b *bucket) followChanges(ctx context.Context) iter.Seq2[streams.Message, error] {
	return func(yield func(streams.Message, error) bool) {
		changed := make(chan struct{}, 1)
		sub, err := b.nc.Subscribe(b.feed+">", func(*nats.Msg) {
			select {
			case changed <- struct{}{}:
			default:
			}
		})
		if err != nil {
			yield(streams.Message{}, err)
			return
		}
		defer func() { _ = sub.Unsubscribe() }() // This fails only if the connection is closed.
		ticks := time.NewTicker(pollInterval)
		defer ticks.Stop()
		for revision := uint64(0); ctx.Err() == nil; {
			some, err := b.readAfter(ctx, revision)
			if err == nil {
				err = streams.SubscribeDenied(b.nc, sub.Subject)
			}
			if ctx.Err() == nil && err != nil && streams.Final(err) {
				yield(streams.Message{}, err)
				return
			}
			for _, m := range some {
				if ctx.Err() != nil || !yield(m, nil) {
					return
				}
				revision = m.Seq
			}
			if len(some) > 0 {
				continue
			}
			select {
			case <-changed:
			case <-ticks.C:
			case <-ctx.Done():
			}
		}
	}
}
