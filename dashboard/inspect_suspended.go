package dashboard

import (
	"context"
	"time"

	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

const (
	// Suspended jobs are counted one slice at a time, and each slice is followed by a rest of restFactor times its length.
	countSlice, countSliceTimeout = 250 * time.Millisecond, time.Second
	restFactor, minRest           = 19, time.Second
	// maxCountGap is how long nobody may have asked before a count is too old to show or to continue.
	maxCountGap = 5 * time.Minute
)

// suspendedJobs counts the suspended jobs of each kind at a bounded cost. A large bucket takes many slices.
type suspendedJobs struct {
	complete map[string]suspension // the last complete count, or nil
	partial  map[string]suspension // the count in progress
	cursor   string
	nextAt   time.Time
}

type suspension struct {
	jobs  int
	since time.Time
}

// addSuspended counts another slice if that is due, and adds the best count so far to s.
func (i *Inspector) addSuspended(ctx context.Context, s *State) {
	c := &i.suspended
	timers, known := s.evidence.streams[wire.Waits]
	if known && timers.State.Messages == 0 { // Every suspended job has a timer.
		*c = suspendedJobs{}
		return
	}
	if time.Since(c.nextAt) > maxCountGap {
		*c = suspendedJobs{}
	}
	if known && !time.Now().Before(c.nextAt) {
		i.countSuspended(ctx)
	}
	counts := c.complete
	if counts == nil {
		counts = c.partial
		s.SuspendedPartial = known
	}
	for name, count := range counts {
		k := s.Kinds[name]
		k.Suspended, k.SuspendedSince = count.jobs, count.since
		s.Kinds[name] = k
	}
}

func (i *Inspector) countSuspended(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, countSliceTimeout)
	defer cancel()
	bucket := wire.Cluster(i.node.Cluster()).Stream(wire.Jobs)
	if !access.Allows(ctx, i.node.Conn(), "$JS.API.DIRECT.GET."+bucket, "$JS.API.STREAM.MSG.GET."+bucket) {
		return
	}
	begin := time.Now()
	slice, err := jobs.Count(ctx, i.node, jobs.Filter{State: jobs.Waiting, Cursor: i.suspended.cursor, MaxWait: countSlice})
	i.suspended.nextAt = time.Now().Add(max(restFactor*time.Since(begin), minRest))
	if err != nil { // The next slice tries again.
		return
	}
	i.suspended.add(slice)
}

func (c *suspendedJobs) add(slice jobs.Counts) {
	if c.cursor == "" {
		c.partial = map[string]suspension{}
	}
	for _, w := range slice.Waits {
		sum := c.partial[w.Kind]
		c.partial[w.Kind] = suspension{sum.jobs + w.Jobs, earliest(sum.since, w.Since)}
	}
	c.cursor = slice.Next
	if c.cursor == "" {
		c.complete = c.partial
	}
}
