package read

import (
	"cmp"
	"context"
	"crypto/rand"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// A direct get always includes the bodies. Only a consumer can omit them, but creating one involves the leader of the
// JetStream cluster. A search by header therefore reads pages for as long as the bodies cost little more than the headers.

const (
	headerPageSize = 128
	// headerPageBytes ends a page early if its messages have more than 1 KiB on average.
	headerPageBytes = headerPageSize << 10
	// headerConsumerTTL removes the consumer of a search that was interrupted.
	headerConsumerTTL = 5 * time.Second
)

// HeaderQuery selects a message by the value of a header.
type HeaderQuery struct {
	Subject     string
	Since       time.Time
	Name, Value string
	Limit       int // about how many messages are examined
}

// Locate returns the sequence of the first message that matches q, waiting at most RequestTimeout. Among large messages, it
// transfers only one page of 128 KiB and the message that ends it. The result is a hint, and 0 proves nothing.
func Locate(ctx context.Context, nc *nats.Conn, stream string, q HeaderQuery) uint64 {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	r := readerOf(nc, stream)
	if !access.Allows(ctx, nc, r.directSubject()) {
		return 0
	}
	next := Query{StartTime: &q.Since, NextBySubj: q.Subject, Batch: headerPageSize, MaxBytes: headerPageBytes}
	for ; q.Limit > 0; q.Limit -= headerPageSize {
		found, err := r.askUsableReplicas(ctx, next)
		if err != nil || len(found[0]) == 0 {
			return 0
		}
		page := found[0]
		for _, m := range page {
			if m.Header.Get(q.Name) == q.Value {
				return m.Seq
			}
		}
		last := page[len(page)-1]
		next.StartTime, next.Seq = nil, last.Seq+1
		switch {
		case last.Pending() == 0:
			return 0
		case len(page) < headerPageSize:
			return r.locateWithoutBodies(ctx, q, next.Seq)
		}
	}
	return 0
}

// locateWithoutBodies continues Locate from a sequence, with a temporary consumer.
func (r reader) locateWithoutBodies(ctx context.Context, q HeaderQuery, from uint64) uint64 {
	name := rand.Text()
	js, err := jetstream.New(r.nc)
	if err != nil || !access.Allows(ctx, r.nc, "$JS.API.CONSUMER.CREATE."+r.stream+"."+name+"."+q.Subject) {
		return 0
	}
	consumer, err := js.CreateConsumer(ctx, r.stream, jetstream.ConsumerConfig{
		Name: name, FilterSubject: q.Subject, HeadersOnly: true, AckPolicy: jetstream.AckNonePolicy,
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from,
		Replicas: 1, MemoryStorage: true, InactiveThreshold: headerConsumerTTL,
	})
	if err != nil {
		return 0
	}
	defer func() { _ = js.DeleteConsumer(ctx, r.stream, name) }()
	batch := min(headerPageSize, cmp.Or(consumer.CachedInfo().Config.MaxRequestBatch, headerPageSize))
	for left := min(q.Limit, int(consumer.CachedInfo().NumPending)); left > 0; left -= batch {
		page, err := consumer.Fetch(min(left, batch), jetstream.FetchContext(ctx))
		if err != nil {
			return 0
		}
		for m := range page.Messages() {
			if meta, err := m.Metadata(); err == nil && m.Headers().Get(q.Name) == q.Value {
				return meta.Sequence.Stream
			}
		}
	}
	return 0
}
