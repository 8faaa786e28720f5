package jobs

import (
	"cmp"
	"context"
	"fmt"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/encoding/codec"
	"github.com/catga/catga-go/internal/encoding/exactjson"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
)

// inputShare is the inverse of the share of max_payload that the input of a later round may take. A record holds up to two.
const inputShare = 4

// Continue makes the job run again from the beginning, under the same ID and with m as its input. It returns an error that
// the handler must return, and the rules of [Sleep] apply. Use it for a job that runs indefinitely: the storage of the job
// and the cost of a run do not grow with the number of continuations.
//
//	return result, jobs.Continue(ctx, Cart{Items: items})
//
// The job loses its stored steps, waits and undos, so their names can be used again, and so can the names of the signals
// that it has received. It keeps its target, headers, labels, progress, parent and children, and the pushed values and
// signals that it has not received. [Result] and [AwaitJobs] see only its final outcome. The timeline begins anew, and
// lists only the latest 32 children of earlier continuations, as does [Family].
//
// The ID stays the same, so put a counter into the input, and add it to idempotency keys. [Start] replaces a finished child of
// an earlier continuation, and returns an error while that child is unfinished.
// A [Signal] that is repeated after a continuation is received again, so use [Push] with [cluster.Unique] to deduplicate.
// Middleware still sees the body of the first message.
//
// m must be of the job's kind, and can have a quarter of the size of a NATS message. Otherwise the job fails without a
// retry. If the present input has JSON fields that the handler's type lacks, such as those of a newer version of the
// program, the new input keeps them, unless m is a [cluster.Raw]. That is impossible inside a slice element that has
// changed, a value that has moved, and a type with its own UnmarshalJSON. The node then logs a warning, once per field.
//
// This job collects items until it has 100 or a minute has passed:
//
//	jobs.Handle(node, func(ctx context.Context, m *cluster.Msg[Basket]) (int, error) {
//		b := m.Body
//		if len(b.Items) == 0 {
//			b.Deadline = time.Now().Add(time.Minute)
//		}
//		var item Item
//		_, err := jobs.AwaitAny(ctx, "next", time.Until(b.Deadline), jobs.OnPush("item", &item))
//		if err == nil {
//			if b.Items = append(b.Items, item); len(b.Items) < 100 {
//				return 0, jobs.Continue(ctx, b)
//			}
//		} else if !errors.Is(err, jobs.ErrTimeout) {
//			return 0, err
//		}
//		return len(b.Items), jobs.Do(ctx, "order", func(ctx context.Context) error { return orderAll(ctx, b.Items) })
//	})
func Continue(ctx context.Context, m cluster.Message) error {
	return runWait(ctx, jobrecord.TypeContinue, "", func(_ context.Context, r *run, _ string) error {
		body, err := r.encodeNextInput(m)
		if err == nil && m.Kind() != r.begin.Kind {
			err = fmt.Errorf("the job is of kind %s, not %.200s: use Start for another kind", r.begin.Kind, m.Kind())
		}
		if err != nil {
			return r.control.stop(cluster.Permanent(describeWait(jobrecord.TypeContinue, "", err)))
		}
		return r.suspend(jobrecord.Continue{
			Body:        body,
			Usage:       r.writer.measureUsage(),
			Children:    r.checkpoints.listAllChildren(),
			Uncollected: r.outcomes.lacksOutcomes(),
		})
	})
}

// encodeNextInput is encodeInput, but keeps the fields of this round's input that the handler does not know.
func (r *run) encodeNextInput(m cluster.Message) (*jobrecord.Body, error) {
	next, err := r.router.Encode(m)
	if err != nil {
		return nil, err
	}

	stored := r.passage.body
	if r.input != nil {
		stored = cluster.Raw{ContentType: r.input.ContentType, Data: r.input.Bytes()}
	}

	switch m.(type) {
	case cluster.Raw, *cluster.Raw: // The caller has encoded it.
	default:
		if r.isJSON(stored) && r.isJSON(next) {
			next.Data = r.mergeInput(stored.Data, next.Data, func(path string) { r.warnDropped(r.begin.Kind + ": " + path) })
		}
	}
	return r.encodeInput(next)
}

// isJSON reports whether the default codec reads a body. Another codec has its own names for the fields.
func (s *store) isJSON(body cluster.Raw) bool {
	c, err := codec.Of(cmp.Or(s.node.Config().Codec, cluster.JSON), body.ContentType)
	_, isJSON := c.(codec.JSON)
	return isJSON && err == nil
}

// mergeInput returns next with the members of stored that T does not know. It returns next alone if stored is no T, which
// happens if a middleware has converted the body.
func mergeInput[T any](stored, next []byte, onDrop func(path string)) []byte {
	var known T
	if exactjson.Unmarshal(stored, &known) != nil {
		return next
	}

	before, err := exactjson.Marshal(known, nil)
	if err != nil {
		return next
	}
	return exactjson.Merge[T](stored, before, next, onDrop)
}

// encodeInput returns the input of a later round, as a record holds it.
func (s *store) encodeInput(m cluster.Message) (*jobrecord.Body, error) {
	raw, err := s.router.Encode(m)
	if err != nil {
		return nil, err
	}
	if limit := int(s.node.Conn().MaxPayload() / inputShare); limit > 0 && len(raw.Data) > limit {
		return nil, fmt.Errorf("%w: the input has %d bytes, and the limit is %d: pass a reference to the data",
			cluster.ErrTooLarge, len(raw.Data), limit)
	}
	return jobrecord.NewBody(raw.ContentType, raw.Data), nil
}

// measureUsage describes the round that the run may end.
func (w *recordWriter) measureUsage() jobrecord.Usage {
	w.lock()
	defer w.unlock()
	return jobrecord.Usage{Pages: len(w.pages), Taken: w.taken, Skipped: listSkipped(w.job, w.pages)}
}

// listSkipped returns the entries of the timeline for the pushed values that the current round has skipped.
func listSkipped(j *record, pages []jobstore.Page) (skipped []jobrecord.Checkpoint) {
	if j.Flow.Queues == nil {
		return nil
	}
	for _, c := range jobstore.CollectCheckpoints(j, pages).Finished {
		if c.Type == jobrecord.TypeSkip {
			c.Note = describeSkip(c)
			skipped = append(skipped, c)
		}
	}
	return skipped
}
