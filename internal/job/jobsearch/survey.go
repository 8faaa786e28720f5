package jobsearch

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/census"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// ErrCutShort means that the bucket has seemed to end before a message that is known to exist. NATS reports a failed read
// as the absence of a message.
var ErrCutShort = errors.New("the bucket of jobs has not returned a message that it should have")

// survey collects what a search sees of the writes in its range. It reads no record that the index describes.
type survey struct {
	low, high         uint64
	countedTags       []tag
	counted, replaced []census.Range
}

// Survey describes the writes from one sequence to another. counted includes the revisions among them that the census
// has to list, and may include others. replaced has revisions, of any age, that these writes have replaced.
//
// The bucket must have a message at or after high, so that a failed read cannot pass for its end.
func (x *Index) Survey(ctx context.Context, low, high, last uint64) (counted, replaced census.Set, err error) {
	s := &survey{low: low, high: high}
	for _, state := range []jobrecord.State{jobrecord.Waiting, jobrecord.Running, jobrecord.Failed, jobrecord.Canceled} {
		s.countedTags = append(s.countedTags, stateTag(state))
	}

	q := x.NewSearch(Query{})
	q.survey = s
	q.windowSize = windowSpan
	q.SetRange(low, high, last)
	if err := q.Visit(ctx, time.Time{}, nil); err != nil {
		return nil, nil, err
	}
	return census.NewSet(s.counted), census.NewSet(s.replaced), nil
}

func (s *survey) addEntry(e indexEntry) {
	if e.seq < s.low || e.seq > s.high {
		return
	}
	if slices.ContainsFunc(e.tags, func(t tag) bool { return slices.Contains(s.countedTags, t) }) {
		s.counted = append(s.counted, census.Range{Low: e.seq, High: e.seq})
	}
	s.addReplaced(e.replaced)
}

func (s *survey) addMessage(m read.Message) {
	if !isRecord(m) {
		return
	}
	if MayBeCounted(m) {
		s.counted = append(s.counted, census.Range{Low: m.Seq, High: m.Seq})
	}

	// Every write of a record is conditional on the revision that it replaces.
	replaced, _ := strconv.ParseUint(m.Header.Get(jetstream.ExpectedLastSubjSeqHeader), 10, 64)
	s.addReplaced(replaced)
}

func (s *survey) addReplaced(revision uint64) {
	if revision != 0 {
		s.replaced = append(s.replaced, census.Range{Low: revision, High: revision})
	}
}

// MayBeCounted reports whether the census has to list a message of the bucket. It does so for a record that only a later
// release understands.
func MayBeCounted(m read.Message) bool {
	if !isRecord(m) {
		return false
	}
	j, err := jobrecord.Decode(m.Data)
	return err != nil || j.IsCounted()
}

func isRecord(m read.Message) bool {
	return wire.IsJobKey(m.Subject[strings.LastIndexByte(m.Subject, '.')+1:])
}
