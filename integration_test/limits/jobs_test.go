//go:build long

package limits_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type row struct{}

func (row) Kind() string { return "row" }

// importer is a cluster with the smallest bucket, whose jobs have one step.
type importer struct {
	t     *testing.T
	ctx   context.Context
	url   string
	js    jetstream.JetStream
	web   *cluster.Node
	steps atomic.Int32
}

func newImporter(t *testing.T, servers int, opts ...natstest.Option) *importer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	s := &importer{t: t, ctx: ctx}
	if servers == 1 {
		s.url = natstest.Start(t, opts...).URL()
	} else {
		s.url = natstest.StartCluster(t, servers, opts...).URL()
	}
	s.js, _ = jetstream.New(natstest.Dial(t, s.url))
	s.web = s.join(cluster.Config{Node: "web"}, func(*cluster.Node) {})
	s.must(s.startWorker(cluster.Config{}, 0).Leave(ctx)) // Jobs of an unknown kind are refused.
	return s
}

func (s *importer) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *importer) join(cfg cluster.Config, register func(*cluster.Node)) *cluster.Node {
	s.t.Helper()
	cfg.Cluster, cfg.MaxBytes = "shop", 1<<20
	small := cluster.StreamLimits{MaxBytes: 1 << 20}
	cfg.Streams = map[string]cluster.StreamLimits{"members": small, "heartbeats": small, "locks": small, "later": small}
	n, err := cluster.New(natstest.Dial(s.t, s.url), cfg)
	s.must(err)
	s.t.Cleanup(func() { _ = n.Close() })
	register(n)
	s.must(n.Join(s.ctx))
	return n
}

func (s *importer) startWorker(cfg cluster.Config, resultBytes int) *cluster.Node {
	cfg.Node = "worker"
	return s.join(cfg, func(n *cluster.Node) {
		jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[row]) (string, error) {
			return jobs.Step(ctx, "import", func(context.Context) (string, error) {
				s.steps.Add(1)
				return strings.Repeat("x", resultBytes), nil
			})
		})
	})
}

func (s *importer) start(n int) error {
	return jobs.Start(s.ctx, s.web, fmt.Sprint(n), cluster.Any(), row{})
}

func (s *importer) startAll(count int) {
	for n := range count {
		s.must(s.start(n))
	}
}

func (s *importer) wantRefusal(n int) {
	s.t.Helper()
	if err := s.start(n); !errors.Is(err, cluster.ErrFull) || !errors.Is(err, cluster.ErrNotDelivered) {
		s.t.Errorf("a new job: %v", err)
	}
}

// startUntilFull starts jobs from n on until one is refused. It returns the number of that job, and the first number
// that is still unused. The servers of a NATS cluster exchange their usage with a delay, so they can accept a few more
// jobs, or only the record of one.
func (s *importer) startUntilFull(n int) (refused, unused int) {
	s.t.Helper()
	var refusal error
	natstest.Eventually(s.t, "a new job is refused", func() bool {
		if refusal = s.start(n); refusal == nil {
			n++
		}
		return refusal != nil
	})
	if !errors.Is(refusal, cluster.ErrFull) {
		s.t.Fatalf("a new job: %v", refusal)
	}
	if errors.Is(refusal, cluster.ErrUnknown) {
		s.must(jobs.Cancel(s.ctx, s.web, fmt.Sprint(n)))
		return n, n + 1
	}
	return n, n
}

// cancelFirst cancels and deletes job 0.
func (s *importer) cancelFirst(n *cluster.Node) {
	s.t.Helper()
	s.must(jobs.Cancel(s.ctx, n, "0"))
	s.must(jobs.Delete(s.ctx, n, "0"))
}

// awaitOthers checks that the jobs from 1 to count-1 finish, and that no step is repeated.
func (s *importer) awaitOthers(count int) {
	s.t.Helper()
	for n := 1; n < count; n++ {
		_, err := jobs.Result[string](s.ctx, s.web, fmt.Sprint(n))
		s.must(err)
	}
	if steps := int(s.steps.Load()); steps != count-1 {
		natstest.Violationf(s.t, "%d steps have run for %d jobs", steps, count-1)
	}
}

// fill publishes ever smaller messages until not even an empty one is accepted.
func (s *importer) fill(subject func(n int) string) {
	n := 0
	for size := 64 << 10; size > 0; size /= 4 {
		for err := error(nil); err == nil; n++ {
			_, err = s.js.PublishMsg(s.ctx, &nats.Msg{Subject: subject(n), Data: make([]byte, size)}, jetstream.WithRetryAttempts(0))
		}
	}
}

// fillBucket leaves the bucket as full as a release without admission did.
func (s *importer) fillBucket() {
	s.fill(func(n int) string { return fmt.Sprint("$KV.catga-jobs_shop.filler", n) })
}

// fillAccount fills the account with logs, but not far beyond its limit, as a fast writer to a NATS cluster could.
func (s *importer) fillAccount(replicas int) {
	settle := func() {
		if replicas > 1 {
			time.Sleep(2 * time.Second) // The servers exchange their usage every 1.5 s.
		}
	}
	settle()
	account, err := s.js.AccountInfo(s.ctx)
	s.must(err)
	const size = 16 << 10
	for range (account.Limits.MaxStore - int64(account.Store)) / int64(replicas) / (size + 100) {
		_, err := s.js.Publish(s.ctx, "logs", make([]byte, size))
		s.must(err)
	}
	settle()
	s.fill(func(int) string { return "logs" })
	settle()
}

func (s *importer) limit() int64 {
	bucket, err := s.web.Streams().Get(s.ctx, "jobs")
	s.must(err)
	return bucket.Limits.MaxBytes
}

// onOneAndThreeServers runs a test twice. If it is slow, the run on three servers needs the flag -long.
func onOneAndThreeServers(t *testing.T, slow bool, test func(t *testing.T, servers int)) {
	t.Parallel()
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			if slow && servers > 1 {
				natstest.Slow(t)
			}
			test(t, servers)
		})
	}
}

func TestBucketThatIsFullToTheLastByte(t *testing.T) {
	onOneAndThreeServers(t, false, func(t *testing.T, servers int) {
		s := newImporter(t, servers)
		s.startAll(100)
		s.fillBucket()
		s.wantRefusal(100)
		s.cancelFirst(s.web)
		s.startWorker(cluster.Config{}, 1000)
		s.awaitOthers(100)
		s.wantRefusal(100)
	})
}

func TestFullBucketOfAnOperatorIsNotChanged(t *testing.T) {
	onOneAndThreeServers(t, true, func(t *testing.T, servers int) {
		s := newImporter(t, servers)
		s.web = s.join(cluster.Config{Node: "restricted", NoProvision: true}, func(*cluster.Node) {})
		_, err := s.js.CreateStream(s.ctx, jetstream.StreamConfig{
			Name: "KV_catga-jobs_shop", Subjects: []string{"$KV.catga-jobs_shop.>"}, Replicas: servers, MaxBytes: 1 << 20,
			Discard: jetstream.DiscardNew, MaxMsgsPerSubject: 1, AllowDirect: true, AllowRollup: true, AllowMsgTTL: true,
			RePublish: &jetstream.RePublish{Source: "$KV.catga-jobs_shop.>", Destination: "catga.shop.job.>"},
		})
		s.must(err)
		s.startAll(300) // These fill a segment of the index, which is all that can be removed.
		s.fillBucket()
		s.cancelFirst(s.web)
		s.join(cluster.Config{Node: "w", NoProvision: true}, func(n *cluster.Node) {
			jobs.Handle(n, func(context.Context, *cluster.Msg[row]) (string, error) { s.steps.Add(1); return "", nil },
				cluster.Concurrency(1))
		})
		s.awaitOthers(300)
		if limit := s.limit(); limit != 1<<20 {
			t.Errorf("the limit is %d", limit)
		}
	})
}

func TestForeignStreamFillsTheAccount(t *testing.T) {
	onOneAndThreeServers(t, true, func(t *testing.T, servers int) {
		s := newImporter(t, servers, natstest.ConfigText(fmt.Sprintf(`no_auth_user: shop
jetstream { max_file_store: 1GB }
accounts { SHOP { jetstream { max_file: %dMB, max_mem: 0 }, users: [{ user: shop, password: shop }] } }`, 14*servers)))
		s.startAll(50)
		logs, err := s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: "LOGS", Subjects: []string{"logs"}, Replicas: servers})
		s.must(err)
		s.fillAccount(servers)
		count, unused := 50, 50
		if servers == 1 {
			s.wantRefusal(count)
		} else {
			count, unused = s.startUntilFull(count)
		}
		s.cancelFirst(s.web)
		s.startWorker(cluster.Config{}, 100)
		s.awaitOthers(count)
		s.must(logs.Purge(s.ctx))
		natstest.Eventually(t, "new jobs are accepted again", func() bool { return s.start(unused) == nil })
	})
}

func TestForeignStreamFillsTheServer(t *testing.T) {
	t.Parallel()
	s := newImporter(t, 1, natstest.ConfigText("jetstream { max_file_store: 14MB }"))
	s.startAll(50)
	_, err := s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: "LOGS", Subjects: []string{"logs"}})
	s.must(err)
	s.fill(func(int) string { return "logs" })
	s.wantRefusal(50)
	s.cancelFirst(s.web)
	s.startWorker(cluster.Config{}, 100)
	s.awaitOthers(50)
}

// This test waits for the deduplication window in real time.
func TestFinishedJobsMakeRoomOnThreeServers(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	s := newImporter(t, 3)
	s.startWorker(cluster.Config{}, 1000)
	run := func(from, to int) {
		for n := from; n < to; n++ {
			err := s.start(n)
			for ; errors.Is(err, cluster.ErrFull); err = s.start(n) { // IDs outrank results that are too young to drop.
				oldest, err := jobs.Get(s.ctx, s.web, "0")
				if err != nil || !oldest.ResultDropped {
					t.Fatalf("job %d is refused, and the oldest is %+v: %v", n, oldest, err)
				}
				time.Sleep(5 * time.Second) // The results grow old enough.
			}
			s.must(err)
			_, err = jobs.Result[string](s.ctx, s.web, fmt.Sprint(n))
			s.must(err)
		}
	}
	run(0, 550)
	time.Sleep(2 * time.Minute) // Younger jobs are spared.
	run(550, 1050)
	if _, err := jobs.Result[string](s.ctx, s.web, "0"); !errors.Is(err, jobs.ErrNoResult) || s.limit() != 1<<20 {
		t.Errorf("the oldest job: %v; the limit is %d", err, s.limit())
	}
}
