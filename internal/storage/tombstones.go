package storage

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// NATS does not count the tombstones of a bucket, and reading all of a large one takes minutes. They are therefore estimated
// by stratified sampling: NATS counts the entries in a few ranges of sequences, and one page stands for each range.
const (
	sampledRanges             = 8
	sampleSize, sampleBytes   = 256, 64 << 10 // The limits of one page.
	sampleTimeout             = time.Second
	tombstoneEstimateLifetime = 30 * time.Second
	entryOverhead             = 34 // The bytes that NATS stores besides the subject and the headers of a tombstone.
)

// tombstoneEstimates holds a connection's latest estimate for each bucket, so that thousands of refused writes share one.
type tombstoneEstimates struct {
	byStream sync.Map
	pending  flight.Group[string, tombstoneEstimate]
}

type tombstoneEstimate struct {
	text string
	at   time.Time
}

// DescribeTombstones returns a clause that says how much of a KV bucket is tombstones, such as "about 40 % of it is
// tombstones of deleted keys". It returns "" if NATS does not answer in time.
func DescribeTombstones(ctx context.Context, nc *nats.Conn, stream string) string {
	all := natsio.StateOf[tombstoneEstimates](nc)
	if e, ok := all.loadRecent(stream); ok {
		return e.text
	}

	if deadline, ok := ctx.Deadline(); ok { // A refused write may still have to make space and be repeated.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}

	latest, _ := all.pending.Do(ctx, stream, func() (tombstoneEstimate, error) {
		if e, ok := all.loadRecent(stream); ok {
			return e, nil
		}

		e := tombstoneEstimate{at: time.Now()}
		share, err := estimateTombstones(ctx, nc, stream)
		if err == nil {
			e.text = fmt.Sprintf("about %.0f %% of it is tombstones of deleted keys", 100*share)
		} else {
			e.at = e.at.Add(5*sampleTimeout - tombstoneEstimateLifetime) // The next attempt comes sooner.
		}

		all.byStream.Store(stream, e)
		return e, nil
	})
	return latest.text
}

func (all *tombstoneEstimates) loadRecent(stream string) (tombstoneEstimate, bool) {
	known, _ := all.byStream.Load(stream)
	e, ok := known.(tombstoneEstimate)
	return e, ok && time.Since(e.at) < tombstoneEstimateLifetime
}

// estimateTombstones returns the share of a bucket's bytes that tombstones take.
func estimateTombstones(ctx context.Context, nc *nats.Conn, stream string) (float64, error) {
	ctx, cancel := context.WithTimeout(read.AllowRecent(ctx), sampleTimeout)
	defer cancel()
	js, err := jetstream.New(nc)
	if err != nil {
		return 0, err
	}
	info, err := read.CurrentInfo(ctx, js, stream)
	if err != nil || info.State.Bytes == 0 {
		return 0, err
	}

	samples := make([]sample, sampledRanges)
	width := (info.State.LastSeq-info.State.FirstSeq)/sampledRanges + 1
	err = flight.ForEach(sampledRanges, sampledRanges, func(i int) (err error) {
		s := &samples[i]
		q := read.Query{Seq: info.State.FirstSeq + uint64(i)*width, NextBySubj: ">"}
		s.end = q.Seq + width
		if s.remaining, _, err = read.Count(ctx, nc, stream, q); err != nil || s.remaining == 0 {
			return err
		}

		q.Batch = sampleSize
		q.MaxBytes = sampleBytes
		s.page, err = read.Page(ctx, nc, stream, q)
		return err
	})
	return min(sumTombstones(samples)/float64(info.State.Bytes), 1), err
}

// sample is the beginning of a range of sequences.
type sample struct {
	end       uint64 // The first sequence of the next range.
	remaining int    // How many entries this range and the later ones have.
	page      []read.Message
}

// sumTombstones extrapolates the bytes of all tombstones from consecutive samples.
func sumTombstones(samples []sample) (total float64) {
	for i, s := range samples {
		entries := s.remaining
		if i+1 < len(samples) {
			entries = max(entries-samples[i+1].remaining, 0)
		}

		var seen, bytes int
		for _, m := range s.page {
			if m.Seq < s.end {
				seen++
				bytes += sizeOfTombstone(m)
			}
		}
		if seen > 0 {
			total += float64(bytes) * float64(entries) / float64(seen)
		}
	}
	return total
}

// sizeOfTombstone returns the bytes that m takes in its stream, or 0 if it is a value.
func sizeOfTombstone(m read.Message) int {
	if m.Header.Get(read.HeaderOperation) == "" && m.Header.Get(jetstream.MarkerReasonHeader) == "" {
		return 0
	}

	stored := nats.Msg{Subject: m.Subject, Header: nats.Header{}}
	for name, values := range m.Header {
		switch name {
		case jetstream.StreamHeader, jetstream.SubjectHeader, jetstream.SequenceHeader, jetstream.TimeStampHeaer,
			jetstream.LastSequenceHeader, wire.HeaderNumPending: // A direct get adds them.
		default:
			stored.Header[name] = values
		}
	}
	return stored.Size() + entryOverhead
}
