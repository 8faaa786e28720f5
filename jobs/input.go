package jobs

import (
	"context"
	"reflect"

	"github.com/catga/catga-go/cluster"
)

// InputKeeper is a message whose jobs always keep their [Input], up to the size limit of a message and however long the
// backlog is. It is a property of the type, because both the node that starts a job and its worker need to know:
//
//	func (Mail) KeepInput() {}
//
// Such a job also runs if its [Start] was interrupted or its message is lost. The inputs count toward the size of the bucket,
// so Start returns [cluster.ErrFull] sooner. An input above 4 KiB costs two more writes, and [StartBatch] stores such jobs
// individually. It is removed with its job, or as [DiscardInput] says. Once the job has finished, a nearly full bucket drops
// it like a large result, unless the kind has a [Retention].
type InputKeeper interface {
	cluster.Message
	// KeepInput marks the type, and is never called. It can have a value or a pointer receiver.
	KeepInput()
}

func isInputKeeper(t reflect.Type) bool {
	if t.Kind() != reflect.Pointer {
		t = reflect.PointerTo(t)
	}
	return t.Implements(reflect.TypeFor[InputKeeper]())
}

// findJobWithInput is findJob for a caller that needs the input, even if that is large.
func (s *store) findJobWithInput(ctx context.Context, id string) (found record, err error) {
	err = withJob(ctx, id, s.findJob, func(j record) error {
		found = j
		return s.records.LoadInput(ctx, &found)
	})
	return found, err
}
