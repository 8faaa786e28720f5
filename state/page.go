package state

import (
	"context"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
)

// pageSize and pageBytes are the limits of one read. Once a key has been overwritten, the server visits every key of the
// bucket for each page, to count the messages that remain. Pages are therefore large.
const pageSize, pageBytes = 16384, 4 << 20

// allKeys is the filter for a whole bucket. With any other filter that matches everything, the server matches all subjects
// for each message, and a scan becomes quadratic.
const allKeys = ">"

// pageKey selects the next messages that match a filter after a revision.
type pageKey struct {
	filter string
	after  uint64
	// size is the most messages to read. A single one comes from the leader, at a cost that does not depend on the number
	// of keys.
	size int
	// provesEnd is for a caller that draws conclusions from an empty page: see read.ProveAbsence.
	provesEnd bool
}

// page is the result of readPage, which concurrent readers share. It is empty only if the leader has no more messages.
type page struct {
	messages      []read.Message
	isFromReplica bool
	remaining     int // how many further matches that replica had
}

// isAtEnd reports whether the page ends with the last match of the replica that has served it.
func (p page) isAtEnd() bool { return p.isFromReplica && p.remaining == 0 }

// readPage returns the next matching messages, in order.
func (b *bucket) readPage(ctx context.Context, key pageKey) (page, error) {
	if key.provesEnd {
		ctx = read.ProveAbsence(ctx)
	}

	return b.shared.pageReads.Do(ctx, key, func() (page, error) {
		permits := &b.shared.pagePermits
		if key.size == 1 {
			permits = &b.shared.keyPermits
		}
		release, err := permits.Acquire(ctx, struct{}{})
		if err != nil {
			return page{}, err
		}
		defer release()

		return b.fetchPage(ctx, key)
	})
}

func (b *bucket) fetchPage(ctx context.Context, key pageKey) (p page, err error) {
	retrying, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	q := read.Query{Seq: key.after + 1, NextBySubj: key.filter}
	if key.size == 1 {
		err = natsio.Retry(retrying, b.nc, func(attempt context.Context) error {
			m, ok, err := read.Get(attempt, b.nc, b.stream, q)
			if ok {
				p.messages = []read.Message{m}
			}
			return err
		})
		return p, err
	}

	q.Batch = key.size
	q.MaxBytes = pageBytes
	err = natsio.Retry(retrying, b.nc, func(context.Context) (err error) {
		p.messages, err = read.Page(ctx, b.nc, b.stream, q) // It may take as long as messages arrive.
		return err
	})
	if err != nil || len(p.messages) == 0 {
		return page{}, err
	}

	last := p.messages[len(p.messages)-1]
	p.isFromReplica = last.IsCounted()
	p.remaining = last.Pending()
	return p, nil
}
