package state

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
)

// maxInfoAge is how long a node relies on the settings of a bucket and on a reading of the server's clock.
const maxInfoAge = 5 * time.Second

// bucketInfo is the state of a bucket's stream as its leader has reported it.
type bucketInfo struct {
	*jetstream.StreamInfo
	asked  time.Time // by the local clock
	server string    // the ID of the server to which the node was connected then

	// committed is a sequence that the leader is known to have applied. It starts over with each report, because a restore
	// can lower the sequences.
	committed atomic.Uint64
}

// age returns the time since the leader was asked. The monotonic clock stops while a machine is suspended, so the wall
// clock counts too.
func (i *bucketInfo) age() time.Duration {
	now := time.Now()
	return max(now.Sub(i.asked), now.Round(0).Sub(i.asked))
}

func (i *bucketInfo) isRecent() bool { return i != nil && i.age() < maxInfoAge }

// latestServerTime returns an upper bound for the server's clock, which may run faster than ours by 0.1 %.
func (i *bucketInfo) latestServerTime() time.Time {
	age := i.age()
	return i.TimeStamp.Add(age + age/1000)
}

// recordCommit notes that the leader has applied a sequence.
func (i *bucketInfo) recordCommit(seq uint64) {
	for {
		known := i.committed.Load()
		if known >= seq || i.committed.CompareAndSwap(known, seq) {
			return
		}
	}
}

// readInfo asks the leader for the state of the bucket.
func (b *bucket) readInfo(ctx context.Context) (*bucketInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	return b.shared.infoReads.Do(ctx, struct{}{}, func() (*bucketInfo, error) {
		info := &bucketInfo{}
		err := natsio.Retry(ctx, b.nc, func(ctx context.Context) (err error) {
			info.asked = time.Now()
			info.server = b.nc.ConnectedServerId()
			info.StreamInfo, err = read.CurrentInfo(ctx, b.js, b.stream)
			return err
		})
		if err != nil {
			return nil, err
		}

		info.recordCommit(info.State.LastSeq)
		b.shared.lastInfo.Store(info)
		return info, nil
	})
}

// readRecentInfo is like readInfo, but reuses a report for up to maxInfoAge.
func (b *bucket) readRecentInfo(ctx context.Context) (*bucketInfo, error) {
	if info := b.shared.lastInfo.Load(); info.isRecent() {
		return info, nil
	}
	return b.readInfo(ctx)
}

// earliestServerTime returns a time that the server's clock has reached, which may be the zero time.
func (b *bucket) earliestServerTime() time.Time {
	if info := b.shared.lastInfo.Load(); info != nil {
		return info.TimeStamp
	}
	return time.Time{}
}
