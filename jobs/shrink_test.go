package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// report is a job whose result has Size bytes.
type report struct{ Size int }

func (report) Kind() string { return "report.render" }

func handleReports(n *cluster.Node) {
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[report]) (string, error) {
		return strings.Repeat("x", m.Body.Size), nil
	})
}

// render runs a report, and returns false if the bucket has refused it.
func (b *smallBucket) render(id string, size int) bool {
	b.t.Helper()
	err := jobs.Start(b.t.Context(), b.web, id, cluster.Any(), report{size})
	if errors.Is(err, cluster.ErrFull) {
		return false
	}
	b.must(err)
	_, err = jobs.Result[string](b.t.Context(), b.web, id)
	b.must(err)
	return true
}

// turnOver runs reports whose results take one and a half times the bucket, slowly enough for none to be refused.
func (b *smallBucket) turnOver() {
	b.t.Helper()
	for n := range 32 {
		if !b.render(fmt.Sprint("report-", n), 48<<10) {
			b.t.Fatalf("report %d was refused", n)
		}
		time.Sleep(10 * time.Second) // The time is fake.
	}
}

func (b *smallBucket) inspect(id string) jobs.Detail {
	b.t.Helper()
	d, err := jobs.Inspect(b.t.Context(), b.web, id)
	b.must(err)
	return d
}

func (b *smallBucket) openStream() jetstream.Stream {
	b.t.Helper()
	js, err := jetstream.New(b.web.Conn())
	b.must(err)
	stream, err := js.Stream(b.t.Context(), wire.Cluster(b.web.Cluster()).Stream(wire.Jobs))
	b.must(err)
	return stream
}

func TestLargeResultsDisplaceNoID(t *testing.T) {
	natstest.Heavy(t)
	runWithSmallBucket(t, func(b *smallBucket) {
		ctx := b.t.Context()
		var charges atomic.Int32
		b.join("worker", func(n *cluster.Node) {
			handleReports(n)
			jobs.Handle(n, func(context.Context, *cluster.Msg[pay]) (int32, error) { return charges.Add(1), nil })
		})
		charge := func() {
			b.t.Helper()
			b.must(jobs.Start(ctx, b.web, "event-17", cluster.Any(), pay{}))
			if got, err := jobs.Result[int](ctx, b.web, "event-17"); got != 1 || err != nil {
				b.t.Fatalf("the payment has the result %d, %v, want that of its first run", got, err)
			}
		}
		charge()
		time.Sleep(3 * time.Minute) // The time is fake.

		// None of these results is old enough to be dropped.
		for n := 0; b.render(fmt.Sprint("burst-", n), 16<<10); n++ {
		}
		charge()

		ended := b.inspect("burst-0").Changed
		time.Sleep(3 * time.Minute) // The time is fake.
		b.turnOver()
		charge()

		b.must(jobs.Start(ctx, b.web, "burst-0", cluster.Any(), report{16 << 10}))
		_, err := jobs.Result[string](ctx, b.web, "burst-0")
		wantError(b.t, err, jobs.ErrNoResult)
		d := b.inspect("burst-0")
		if d.State != jobs.Done || !d.ResultDropped || d.Error != "" || d.Code != 0 || !d.Timeline[len(d.Timeline)-1].Time.Equal(ended) {
			b.t.Errorf("got %+v, want a job that was done at %v, and whose result was dropped", d, ended)
		}
		if page, err := jobs.List(ctx, b.web, jobs.Filter{Kind: report{}.Kind(), Limit: 1000}); err != nil || len(page.Jobs) < 80 {
			b.t.Errorf("List() finds %d reports, %v, want all", len(page.Jobs), err)
		}

		diagnosis, err := dashboard.Inspect(b.web).Doctor(ctx)
		b.must(err)
		saysSo := func(c dashboard.Check) bool {
			return c.Code == "job_retention" && strings.Contains(c.Found, "keeps its ID")
		}
		if !slices.ContainsFunc(diagnosis.Checks, saysSo) || b.warnings.Load() > 0 {
			b.t.Errorf("got %d warnings about removed jobs and the checks %+v, want only a hint about results", b.warnings.Load(), diagnosis.Checks)
		}

		m, err := b.openStream().GetLastMsgForSubject(ctx, wire.Cluster(b.web.Cluster()).KeySubject(wire.Jobs, wire.JobKey("burst-0")))
		b.must(err)
		ttl, err := time.ParseDuration(m.Header.Get(jetstream.MsgTTLHeader))
		if retention := m.Time.Add(ttl).Sub(ended); err != nil || retention.Truncate(time.Minute) != 24*time.Hour {
			b.t.Errorf("the shrunk job is retained for %v, %v, want 24 hours", retention, err)
		}
	})
}

// A bucket of 1 GiB remembers the latest million IDs, so one of 1 MiB remembers the latest thousand.
func TestFullBucketRemembersItsShareOfIDs(t *testing.T) {
	natstest.Heavy(t)
	runWithSmallBucket(t, func(b *smallBucket) {
		b.join("worker", handleReports)
		const total, remembered = 2600, 1024
		for n := range total {
			if !b.render(rowID(n), []int{0, 300, 450, 3000}[n%4]) {
				b.t.Fatalf("job %d was refused", n)
			}
			time.Sleep(500 * time.Millisecond) // The time is fake.
		}

		for n := total - remembered; n < total; n++ {
			if !b.exists(rowID(n)) {
				b.t.Fatalf("job %d of %d is forgotten, want the latest %d", n, total, remembered)
			}
		}
		if b.exists(rowID(0)) || b.limit() != 1<<20 {
			b.t.Errorf("the first job exists: %v, in a bucket of %d bytes; want it removed from 1 MiB", b.exists(rowID(0)), b.limit())
		}
	})
}

type archive struct{ Text string }

func (archive) Kind() string { return "archive" }
func (archive) KeepInput()   {}

func TestShrinkingSparesWhatIsNeeded(t *testing.T) {
	natstest.Heavy(t)
	runWithSmallBucket(t, func(b *smallBucket) {
		ctx, large := b.t.Context(), strings.Repeat("x", 3<<10)
		b.join("worker", func(n *cluster.Node) {
			handleReports(n)
			jobs.Handle(n, func(context.Context, *cluster.Msg[pay]) (string, error) { return large, nil }, jobs.Retention(time.Hour))
			jobs.Handle(n, func(_ context.Context, m *cluster.Msg[row]) (string, error) {
				return "", &cluster.HandlerError{Code: m.Body.N, Message: large}
			}, cluster.Retry(cluster.RetryPolicy{Retries: -1}))
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[encode]) (string, error) {
				if err := jobs.Start(ctx, n, "child", cluster.Any(), report{len(large)}); err != nil {
					return "", err
				}
				return "", jobs.Sleep(ctx, "rest", time.Hour)
			})
			jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[archive]) (string, error) {
				for i := range 50 {
					if _, err := jobs.Step(ctx, fmt.Sprint(i), func(context.Context) (string, error) { return large[:300], nil }); err != nil {
						return "", err
					}
				}
				return "receipt", jobs.Start(ctx, n, "reminder", cluster.Any(), report{}, cluster.After(time.Hour))
			})
		})
		for id, m := range map[string]cluster.Message{
			"retained": pay{}, "retryable": row{500, large}, "rejected": row{400, large}, "parent": encode{},
			"archive": archive{strings.Repeat(large, 10)},
		} {
			b.must(jobs.Start(ctx, b.web, id, cluster.Any(), m))
		}
		time.Sleep(time.Second) // The time is fake.
		countAttachments := func() (n int) {
			info, err := b.openStream().Info(ctx, jetstream.WithSubjectFilter(">"))
			b.must(err)
			for subject := range info.State.Subjects {
				if strings.Contains(subject, wire.JobKey("archive")+"-") {
					n++
				}
			}
			return n
		}
		if n := countAttachments(); n < 2 {
			b.t.Fatalf("the archive has %d entries beside its record, want a page and an input", n)
		}
		b.turnOver()

		for id, want := range map[string]string{"retained": large, "child": large, "archive": "receipt"} {
			if got, err := jobs.Result[string](ctx, b.web, id); got != want || err != nil {
				b.t.Errorf("job %s has a result of %d bytes, %v, want %d bytes", id, len(got), err, len(want))
			}
		}
		if d := b.inspect("retryable"); d.Input == "" || d.DeadLetter == 0 {
			b.t.Errorf("got %+v, want a failed job with its input and its dead letter", d)
		}
		if d := b.inspect("rejected"); d.Input != "" || d.Code != 400 || !strings.HasSuffix(d.Error, "x…") {
			b.t.Errorf("got %+v, want a rejected job with only the beginning of its error", d)
		}
		if _, err := jobs.Input[archive](ctx, b.web, "archive"); !errors.Is(err, jobs.ErrNoInput) || countAttachments() > 0 {
			b.t.Errorf("Input() = %v with %d entries beside the record, want ErrNoInput and none", err, countAttachments())
		}

		_ = jobs.CancelWithChildren(ctx, b.web, "archive") // The job itself has ended.
		if d := b.inspect("reminder"); d.State != jobs.Canceled {
			b.t.Errorf("the child of a shrunk job is %s, want it canceled", d.State)
		}
	})
}
