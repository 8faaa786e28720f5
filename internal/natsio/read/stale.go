package read

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/replicas"
)

// A server that has reached its storage limit stops replicating, but keeps answering direct gets: with messages that were
// removed long ago, and with counts that omit the new ones. To the leader it looks like a dead server, which answers nothing
// and is no reason to give up direct gets. Replies do not name their server, so only a sample of them tells the two apart.

const (
	// sampleSize direct gets all miss one of three replicas in about one case out of 17,000.
	sampleSize = 24
	// maxSampleBytes makes a sample of large messages smaller.
	maxSampleBytes = 4 << 20
	// samplePeriod is how long the verdict of a sample holds, and laggingPeriod how long the leader's report does.
	samplePeriod, laggingPeriod = 3 * time.Second, time.Minute
	// applyDelay is enough for a healthy follower to apply what its leader has.
	applyDelay = 100 * time.Millisecond
)

// recordFollowers notes whether the leader that has described a stream has a follower that lags.
func (o *streamFacts) recordFollowers(info *jetstream.StreamInfo, now time.Time) {
	o.laggingUntil = time.Time{}
	if replicas.OfStream(info).Any(replicas.Follower.MayServeStaleReads) {
		o.laggingUntil = now.Add(laggingPeriod)
		o.firstSeq = info.State.FirstSeq
		o.lastSeq = info.State.LastSeq
	}
}

// askCurrentReplicas is askUsableReplicas, except that it also fails while a replica is known to give outdated answers.
func (r reader) askCurrentReplicas(ctx context.Context, queries ...Query) ([][]Message, error) {
	if time.Now().Before(r.facts().laggingUntil) && r.hasStaleReplica(ctx) {
		return nil, errNoReplica
	}
	return r.askUsableReplicas(ctx, queries...)
}

// needsSample reports whether askCurrentReplicas would first have to sample the replicas.
func (r reader) needsSample() bool {
	known := r.facts()
	now := time.Now()
	return now.Before(known.laggingUntil) && !now.Before(known.sampledUntil)
}

func (r reader) hasStaleReplica(ctx context.Context) bool {
	stale, _ := r.samples.Do(ctx, struct{}{}, func() (bool, error) { // It fails only if ctx is done.
		known := r.facts()
		if time.Now().Before(known.sampledUntil) {
			return known.stale, nil
		}
		stale := r.findStaleAnswer(ctx, known) && natsio.Sleep(ctx, applyDelay) && r.findStaleAnswer(ctx, known)
		if ctx.Err() != nil {
			return false, ctx.Err()
		}
		r.updateFacts(func(o *streamFacts) {
			o.stale = stale
			o.sampledUntil = time.Now().Add(samplePeriod)
		})
		return stale, nil
	})
	return stale
}

// findStaleAnswer reports whether a replica begins earlier than the leader did, or lacks an end that another replica has.
func (r reader) findStaleAnswer(ctx context.Context, leader streamFacts) bool {
	ends := []Query{{Seq: 1, NextBySubj: ">"}, {Seq: leader.lastSeq, NextBySubj: ">"}}
	answers, _ := r.sampleReplicas(ctx, ends) // The read that follows reports any error.
	complete := 0
	for pair := range slices.Chunk(answers, len(ends)) {
		if first := pair[0]; len(first) > 0 && first[0].Seq < leader.firstSeq {
			return true
		}
		complete += len(pair[1])
	}
	return complete > 0 && complete < len(answers)/len(ends)
}

// askFreshestReplica is askUsableReplicas for one query whose answer is counted. The leader can count only by reading every
// message, so while a follower lags, the highest count is used among the replicas that begin where the leader does.
func (r reader) askFreshestReplica(ctx context.Context, query ...Query) ([][]Message, error) {
	if !time.Now().Before(r.facts().laggingUntil) {
		return r.askUsableReplicas(ctx, query...)
	}
	first, ok, err := Get(ctx, r.nc, r.stream, Query{Seq: query[0].Seq, NextBySubj: query[0].NextBySubj})
	if !ok {
		return nil, cmp.Or(err, errNoReplica)
	}
	answers, err := r.sampleReplicas(ctx, query)
	answers = slices.DeleteFunc(answers, func(page []Message) bool { return len(page) == 0 || page[0].Seq < first.Seq })
	if len(answers) == 0 {
		return nil, cmp.Or(err, errNoReplica)
	}
	slices.SortFunc(answers, func(a, b []Message) int { return b[0].Pending() - a[0].Pending() })
	return answers[:1], nil
}

// sampleReplicas repeats queries for one message each up to sampleSize times, and returns all answers in that order.
func (r reader) sampleReplicas(ctx context.Context, queries []Query) ([][]Message, error) {
	first, err := r.askUsableReplicas(ctx, queries...)
	if err != nil {
		return nil, err
	}
	size := 1
	for _, m := range slices.Concat(first...) {
		size += len(m.Data)
	}
	more, err := r.askUsableReplicas(ctx, slices.Repeat(queries, min(sampleSize-1, maxSampleBytes/size))...)
	if err != nil {
		return nil, err
	}
	return append(first, more...), nil
}
