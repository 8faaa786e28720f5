//go:build long

package disks

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

const (
	shortRetention = 2 * time.Minute
	// rerunDelay exceeds the time after which the reconciler sends the message of a revived job.
	rerunDelay = 45 * time.Second
)

// processes controls the servers of a test.
type processes struct {
	urls        string
	kill, start func()
	isEmbedded  bool
}

func startEmbeddedProcess(t *testing.T) processes {
	all := newMachines(t, 1)
	start(all...)
	return processes{urls: joinAddrs(all), kill: func() { all[0].stop(os.Kill) }, start: func() { start(all...) }, isEmbedded: true}
}

func controlStockServers(t *testing.T, servers ...*natstest.Server) (p processes) {
	for _, s := range servers {
		p.urls += s.URL() + ","
	}
	p.kill = func() {
		for _, s := range servers {
			s.Kill()
		}
	}
	p.start = func() {
		for _, s := range servers {
			s.RestartNoWait(t)
		}
		for _, s := range servers {
			s.WaitReady(t)
		}
	}
	return p
}

func TestNothingReturnsAfterAKill(t *testing.T) {
	natstest.Slow(t)
	setups := map[string]func(*testing.T) processes{
		"one embedded server": startEmbeddedProcess,
		"one stock server":    func(t *testing.T) processes { return controlStockServers(t, natstest.Start(t)) },
		"three stock servers": func(t *testing.T) processes { return controlStockServers(t, natstest.StartCluster(t, 3).Servers...) },
	}

	var running sync.WaitGroup // The subtests mostly wait, so they need no core each.
	for name, startServers := range setups {
		running.Go(func() { t.Run(name, func(t *testing.T) { testNothingReturns(t, startServers(t)) }) })
	}
	running.Wait()
}

func testNothingReturns(t *testing.T, servers processes) {
	s := openShop(t, servers)
	s.releaseDuringOutage()
	s.addLastingData()
	s.addAndRemoveData("old")
	time.Sleep(shortRetention + 10*time.Second) // The finished jobs expire.

	s.addAndRemoveData("new")   // These writes also outdate the indexes of the servers.
	time.Sleep(5 * time.Second) // The servers store the last acks.
	want := s.describe()
	for _, line := range want {
		if strings.Contains(line, "old") && !strings.HasPrefix(line, "ran ") {
			t.Fatalf("got %q before the kill, want it gone", line)
		}
	}

	servers.kill()
	servers.start()
	for _, delay := range []time.Duration{0, rerunDelay} {
		time.Sleep(delay) // Revived work would run meanwhile.
		got := s.describe()
		if returned, lost := subtract(got, want), subtract(want, got); len(returned)+len(lost) > 0 {
			t.Errorf("%v after the kill, %q has returned and %q is missing, want no change", delay, returned, lost)
		}
	}

	s.finishJob("old-done", chore{}) // The ID is free for a new job.
	if !slices.Contains(s.describe(), "ran job old-done 2") {
		t.Error("a new job with the ID of an expired one has not run")
	}
}

func subtract(lines, others []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) })
}

// chore is a job that runs steps, and may then wait for a signal.
type chore struct {
	Steps   int
	Waits   bool
	Padding string
}

func (chore) Kind() string { return "chore" }

type memo struct {
	Text  string
	Fails bool
}

func (memo) Kind() string { return "memo" }

type news struct{ Text string }

func (news) Kind() string { return "news" }

// shop is a node that uses every feature which stores data.
type shop struct {
	t       *testing.T
	servers processes
	node    *cluster.Node
	roles   *state.Store[int]

	mu   sync.Mutex
	runs map[string]int
}

func openShop(t *testing.T, servers processes) *shop {
	s := &shop{t: t, servers: servers, runs: map[string]int{}}
	nc := must(cluster.Dial(t.Context(), strings.TrimSuffix(servers.urls, ",")))
	t.Cleanup(nc.Close)
	s.node = must(cluster.New(nc, cluster.Config{Cluster: "shop", Node: "shop-1", MaxBytes: 16 << 20, Lease: time.Minute}))
	t.Cleanup(func() { _ = s.node.Close() })

	jobs.Handle(s.node, s.runChore, jobs.Retention(shortRetention))
	cluster.Handle(s.node, func(_ context.Context, m *cluster.Msg[memo]) error {
		if m.Body.Fails {
			return cluster.Permanent(errors.New("as requested"))
		}
		s.countRun("message " + m.Body.Text)
		return nil
	})
	cluster.Subscribe(s.node, "readers", func(_ context.Context, m *cluster.Msg[news]) error {
		s.countRun("event " + m.Body.Text)
		return nil
	})
	s.check(s.node.Join(t.Context()))
	s.roles = must(state.Open[int](t.Context(), s.node, "roles"))
	return s
}

func (s *shop) check(errs ...error) {
	s.t.Helper()
	if err := errors.Join(errs...); err != nil {
		s.t.Fatal(err)
	}
}

func (s *shop) countRun(what string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs[what]++
}

func (s *shop) awaitRun(what string) {
	natstest.Eventually(s.t, what+" has run", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.runs[what] > 0
	})
}

func (s *shop) runChore(ctx context.Context, m *cluster.Msg[chore]) (int, error) {
	for n := range m.Body.Steps {
		if _, err := jobs.Step(ctx, fmt.Sprint(n), func(context.Context) (string, error) { return strings.Repeat("x", 500), nil }); err != nil {
			return 0, err
		}
	}
	if m.Body.Waits {
		if _, err := jobs.AwaitSignal[int](ctx, "go", time.Hour); err != nil {
			return 0, err
		}
	}
	s.countRun("job " + m.ID)
	return 0, nil
}

func (s *shop) finishJob(id string, c chore) {
	s.t.Helper()
	ctx := s.t.Context()
	s.check(jobs.Start(ctx, s.node, id, cluster.Any(), c))
	if c.Waits {
		s.awaitSuspension(id)
		s.check(jobs.Signal(ctx, s.node, id, "go", 1))
	}
	_, err := jobs.Result[int](ctx, s.node, id)
	s.check(err)
}

func (s *shop) awaitSuspension(id string) {
	natstest.Eventually(s.t, id+" waits", func() bool {
		job, _ := jobs.Get(s.t.Context(), s.node, id)
		return job.WaitsFor != ""
	})
}

func (s *shop) increment(key string) error {
	_, err := s.roles.Update(s.t.Context(), key, func(n *int) error { *n++; return nil })
	return err
}

func releaseAtOnce(context.Context, cluster.Term) error { return nil }

// releaseDuringOutage makes the node repeat the release of a lock.
func (s *shop) releaseDuringOutage() {
	ctx := s.t.Context()
	s.check(s.node.Lock(ctx, "old-outage", func(context.Context, cluster.Term) error {
		s.servers.kill()
		return nil
	}))
	s.servers.start()
	s.check(s.node.Lock(ctx, "old-outage", releaseAtOnce))
}

// addLastingData stores what must survive. It also keeps the servers from dropping the blocks of the removed data.
func (s *shop) addLastingData() {
	ctx := s.t.Context()
	isHeld := make(chan struct{})
	go func() {
		_ = s.node.Lock(ctx, "lasting", func(ctx context.Context, _ cluster.Term) error {
			close(isHeld)
			<-ctx.Done()
			return nil
		})
	}()
	<-isHeld

	s.check(
		s.increment("lasting"),
		jobs.Start(ctx, s.node, "lasting", cluster.Any(), chore{Waits: true}),
		s.node.Send(ctx, cluster.Any(), memo{Text: "lasting"}, cluster.After(time.Hour)),
		s.node.Schedule(ctx, "lasting", "0 0 29 2 *", memo{Text: "lasting"}),
	)
	s.awaitSuspension("lasting")
}

// addAndRemoveData leaves only finished jobs, whose IDs begin with the round.
func (s *shop) addAndRemoveData(round string) {
	ctx := s.t.Context()
	s.finishJob(round+"-done", chore{})
	s.finishJob(round+"-paged", chore{Steps: 50, Waits: true})
	s.finishJob(round+"-large", chore{Padding: strings.Repeat("x", 300<<10)})
	s.finishJob(round+"-deleted", chore{})
	s.check(jobs.Delete(ctx, s.node, round+"-deleted"))

	s.check(s.node.Lock(ctx, round, releaseAtOnce), s.node.Lock(ctx, round, releaseAtOnce, cluster.Places(2)))
	s.check(s.increment(round), s.increment(round), s.roles.Delete(ctx, round))
	if s.servers.isEmbedded { // Only its repair covers a store without tombstones.
		bucket := must(must(jetstream.New(s.node.Conn())).KeyValue(ctx, "catga-state_shop_roles"))
		s.check(bucket.PurgeDeletes(ctx, jetstream.DeleteMarkersOlderThan(-1)))
	}

	for _, spec := range []string{"0 0 29 2 *", "1 0 29 2 *"} {
		s.check(s.node.Schedule(ctx, round, spec, memo{Text: round}))
	}
	s.check(s.node.Unschedule(ctx, round), s.node.PauseKind(ctx, "memo"), s.node.ResumeKind(ctx, "memo"))

	s.handleMessages(round)
	s.forgetMember(round)
}

func (s *shop) handleMessages(round string) {
	ctx := s.t.Context()
	targets := map[string]cluster.Target{"any": cluster.Any(), "key": cluster.Key("k"), "mail": cluster.To("shop-1"), "all": cluster.All()}
	for name, to := range targets {
		s.check(s.node.Send(ctx, to, memo{Text: round + name}))
		s.awaitRun("message " + round + name)
	}
	s.check(s.node.Send(ctx, cluster.Any(), memo{Text: round + "delayed"}, cluster.After(time.Second)))
	s.awaitRun("message " + round + "delayed")
	s.check(s.node.Publish(ctx, news{round}))
	s.awaitRun("event " + round)

	s.check(s.node.Send(ctx, cluster.Any(), memo{Text: round, Fails: true}))
	natstest.Eventually(s.t, "the dead letter is dropped", func() bool {
		dropped, _ := s.node.DeadLetters().DropAll(ctx, cluster.DeadFilter{})
		return dropped > 0
	})
}

func (s *shop) forgetMember(id string) {
	ctx := s.t.Context()
	visitor := must(cluster.New(s.node.Conn(), cluster.Config{Cluster: "shop", Node: id, MaxBytes: 16 << 20, Forget: time.Second}))
	s.check(visitor.Join(ctx), visitor.Leave(ctx))
	natstest.Eventually(s.t, "the member is forgotten", func() bool {
		_, isListed := s.node.View().Member(id)
		return !isListed
	})
}

// describe returns a line for everything that the cluster has, and for the work that the node has done.
func (s *shop) describe() (lines []string) {
	s.t.Helper()
	retry(s.t, "describing the cluster", func(context.Context) (err error) {
		ctx, cancel := context.WithTimeout(s.t.Context(), 30*time.Second)
		defer cancel()
		lines, err = s.readCluster(ctx)
		return err
	})

	s.mu.Lock()
	defer s.mu.Unlock()
	for what, count := range s.runs {
		lines = append(lines, fmt.Sprint("ran ", what, " ", count))
	}
	return lines
}

func (s *shop) readCluster(ctx context.Context) (lines []string, _ error) {
	var errs []error
	add := func(words ...any) { lines = append(lines, strings.TrimSpace(fmt.Sprintln(words...))) }

	holders, err := s.node.Holders(ctx)
	errs = append(errs, err)
	for _, h := range holders {
		if !strings.HasPrefix(h.Name, "catga.") { // Catga's own locks come and go with their work.
			add("lock", h.Name, h.Fence)
		}
	}

	roles, err := s.roles.All(ctx)
	errs = append(errs, err)
	for key, value := range roles {
		add("key", key, value)
	}

	page, err := jobs.List(ctx, s.node, jobs.Filter{Limit: 100})
	errs = append(errs, err)
	for _, job := range page.Jobs {
		if !strings.HasPrefix(job.ID, "new") || !job.State.Ended() { // The others may expire during the test.
			add("listed job", job.ID, job.State)
		}
	}
	for _, id := range []string{"lasting", "old-done", "old-paged", "old-large", "old-deleted", "new-deleted"} {
		job, err := jobs.Get(ctx, s.node, id)
		if !errors.Is(err, jobs.ErrNotFound) {
			errs = append(errs, err)
			add("job", id, job.State)
		}
	}

	schedules, err := s.node.Schedules(ctx)
	errs = append(errs, err)
	for _, schedule := range schedules {
		add("schedule", schedule.Name)
	}

	paused, err := s.node.PausedKinds(ctx)
	add("paused kinds:", len(paused))
	add("queued messages:", count(s.node.Queued().Find(ctx, cluster.QueuedFilter{}), &errs))
	add("dead letters:", count(s.node.DeadLetters().List(ctx, ""), &errs))
	add("offline members:", len(s.node.View().Offline))
	return lines, errors.Join(append(errs, err)...)
}

func count[T any](all iter.Seq2[T, error], errs *[]error) (n int) {
	for _, err := range all {
		*errs = append(*errs, err)
		n++
	}
	return n
}
