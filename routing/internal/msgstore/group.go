package msgstore

import (
	"context"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/write"
)

// SendGroup is SendGrouped for up to 1,000 messages, which it stores in any order. Unlike SendBatch, it puts messages
// with IDs into atomic batches, so they should rarely be duplicates.
func (s *Store) SendGroup(ctx context.Context, ms []Message) []error {
	errs := make([]error, len(ms))
	out := map[*write.GroupCommit][]*nats.Msg{}
	indexes := map[*write.GroupCommit][]int{}
	var individual sync.WaitGroup
	for i, m := range ms {
		a := s.findAdmission(s.SubjectOf(m))
		if a == nil || m.isDelayed() {
			individual.Go(func() { errs[i] = s.Send(ctx, m) })
			continue
		}
		encoded, _ := s.encodeMessage(ctx, m) // Only a delayed message can fail.
		done, err := s.Admit(ctx, encoded)
		if err != nil {
			errs[i] = err
			continue
		}
		defer done()
		out[a.writes] = append(out[a.writes], encoded)
		indexes[a.writes] = append(indexes[a.writes], i)
	}
	for committer, group := range out {
		for n, attempt := range committer.WriteAll(ctx, s.JS, group) {
			if attempt.Seq == 0 {
				individual.Go(func() { errs[indexes[committer][n]] = s.putAfterFailure(ctx, group[n], attempt.Lost) })
			}
		}
	}
	individual.Wait()
	return errs
}
