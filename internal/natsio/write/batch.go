package write

import (
	"context"
	"crypto/rand"
	"iter"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/outcome"
)

// batchLimit is the server's limit on the messages in an atomic batch.
const batchLimit = 1000

// maxInFlightBytes bounds the unacknowledged bytes of one sender. A stream refuses more than 128 MiB from all senders
// together.
const maxInFlightBytes = 8 << 20

// SplitBatch splits the indexes all, which point into ms, into groups that can be published without waiting for acks.
func SplitBatch(ms []*nats.Msg, all []int) iter.Seq[[]int] {
	return func(yield func([]int) bool) {
		begin, size := 0, 0
		for end, i := range all {
			size += len(ms[i].Data)
			if end-begin == batchLimit || size > maxInFlightBytes && end > begin {
				if !yield(all[begin:end]) {
					return
				}
				begin, size = end, len(ms[i].Data)
			}
		}
		if begin < len(all) {
			yield(all[begin:])
		}
	}
}

const headerBatchID = "Nats-Batch-Id"

// publishAtomicBatch stores ms in one atomic batch, and returns the sequence of the last message. After an error, either
// all or none are stored. Messages that have deduplication IDs can then be resent individually.
func publishAtomicBatch(ctx context.Context, js jetstream.JetStream, ms []*nats.Msg) (last uint64, err error) {
	if err := awaitHolds(ctx, js.Conn(), ms[0].Subject); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	batch := []string{rand.Text()}
	position := []string{""}
	m := &nats.Msg{Header: nats.Header{}} // Publishing copies the message, so one serves the whole batch.
	for i, original := range ms {
		m.Subject, m.Data = original.Subject, original.Data
		clear(m.Header)
		maps.Copy(m.Header, original.Header)
		position[0] = strconv.Itoa(i + 1)
		m.Header[headerBatchID] = batch
		m.Header["Nats-Batch-Sequence"] = position
		if i == len(ms)-1 {
			break
		}
		if err := js.Conn().PublishMsg(m); err != nil {
			return 0, err
		}
	}
	m.Header["Nats-Batch-Commit"] = []string{"1"}
	ack, err := js.PublishMsg(ctx, m, jetstream.WithRetryAttempts(0))
	if err != nil {
		return 0, access.ExplainTimeout(js.Conn(), err, m.Subject)
	}
	return ack.Sequence, nil
}

// A server that syncs every write needs at least 0.3 ms per message, but only one sync per atomic batch. Any other
// server needs 15 µs per message and 5 ms extra per atomic batch. Servers do not reveal their sync setting, so the
// sender measures it periodically.
const (
	resampleInterval = time.Minute
	sampleSize       = 32 // Smaller batches are never atomic.
	slowWrite        = 150 * time.Microsecond
)

// Batches stores messages in atomic batches if individual writes are slow. The zero value is ready to use.
type Batches struct {
	at   atomic.Int64 // The time of the last measurement, in Unix nanoseconds.
	slow atomic.Bool
}

// Store stores the messages of ms at the indexes all, which belong to one stream. It calls store for the messages that
// no atomic batch has stored, with the error of their batch if there was one. Once store returns false, Store sends no
// more atomic batches.
func (b *Batches) Store(ctx context.Context, js jetstream.JetStream, ms []*nats.Msg, all []int, store func(part []int, lost error) bool) {
	start, last := time.Now(), b.at.Load()
	more := len(all) > sampleSize
	if more && start.UnixNano()-last > int64(resampleInterval) && b.at.CompareAndSwap(last, start.UnixNano()) {
		more = store(all[:sampleSize], nil)
		all = all[sampleSize:]
		b.slow.Store(time.Since(start) > sampleSize*slowWrite)
	}
	more = more && b.slow.Load()
	for part := range slices.Chunk(all, batchLimit) {
		var lost error
		if more && len(part) >= sampleSize && ctx.Err() == nil {
			batch := make([]*nats.Msg, len(part))
			for n, i := range part {
				batch[n] = ms[i]
			}
			_, err := publishAtomicBatch(ctx, js, batch)
			if err == nil {
				continue
			}
			lost = outcome.Unknown(err)
		}
		more = store(part, lost) && more
	}
}
