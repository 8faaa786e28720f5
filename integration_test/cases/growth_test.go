package cases_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

const (
	crampedStorage = 400 << 20 // Streams start with 8 MiB.
	bulkBytes      = 100_000
	bulkCount      = 300 // Together, they need several steps.
)

type (
	bulk         struct{ Text string }
	bulkJob      bulk
	sleepingBulk bulk
	tenantBulk   bulk
	rejected     bulk
)

func (bulk) Kind() string         { return "bulk" }
func (bulkJob) Kind() string      { return "bulk.job" }
func (sleepingBulk) Kind() string { return "bulk.sleeping" }
func (tenantBulk) Kind() string   { return "bulk.tenant" }
func (rejected) Kind() string     { return "bulk.rejected" }

func newBulk() bulk { return bulk{strings.Repeat("x", bulkBytes)} }

// crampedServer is a server with too little storage for the default sizes.
type crampedServer struct {
	*testbed.Server
	t        *testing.T
	js       jetstream.JetStream
	requests atomic.Int64 // those that read, probe or change a stream
}

func inCrampedServer(t *testing.T, test func(t *testing.T, s *crampedServer)) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		server, err := testbed.Start(t.Context(), testbed.Config{})
		check(t, err)
		t.Cleanup(server.Close)

		s := &crampedServer{Server: server, t: t}
		s.js, err = jetstream.New(server.Conn())
		check(t, err)
		taken := jetstream.StreamConfig{Name: "TAKEN", Storage: jetstream.MemoryStorage, MaxBytes: 4<<30 - crampedStorage}
		check(t, errorOf(s.js.CreateStream(t.Context(), taken)))
		test(t, s)
	})
}

// join starts a node whose handlers keep their messages stored.
func (s *crampedServer) join(link *testbed.Link, cfg cluster.Config) *cluster.Node {
	cfg.Cluster = "shop"
	n, err := cluster.New(natstest.Dial(s.t, "", nats.InProcessServer(link)), cfg)
	check(s.t, err)
	s.t.Cleanup(func() { _ = n.Close() })

	cluster.Handle(n, accept[bulk])
	cluster.Handle(n, func(context.Context, *cluster.Msg[rejected]) error { return cluster.Permanent(errors.New("no")) })
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[bulkJob]) (string, error) { return newBulk().Text, nil })
	jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[sleepingBulk]) (string, error) {
		return "", jobs.Sleep(ctx, "nap", 24*time.Hour)
	})
	check(s.t, n.Join(s.t.Context()))
	check(s.t, n.PauseKind(s.t.Context(), bulk{}.Kind()))
	return n
}

func (s *crampedServer) describe(n *cluster.Node, stream string) cluster.Stream {
	described, err := n.Streams().Get(s.t.Context(), stream)
	check(s.t, err)
	return described
}

func storeBulk(ctx context.Context, n *cluster.Node, i int) error {
	documents, err := state.Open[bulk](ctx, n, "documents")
	if err != nil {
		return err
	}

	_, err = documents.Update(ctx, fmt.Sprint(i), func(b *bulk) error {
		*b = newBulk()
		return nil
	})
	return err
}

func TestStreamsGrowAsTheyFill(t *testing.T) {
	sendTo := func(to cluster.Target) func(context.Context, *cluster.Node, int) error {
		return func(ctx context.Context, n *cluster.Node, _ int) error { return n.Send(ctx, to, newBulk()) }
	}
	writers := map[string]func(context.Context, *cluster.Node, int) error{
		"work":            sendTo(cluster.Any()),
		"keys":            sendTo(cluster.Key("k")),
		"state.documents": storeBulk,
		"dead": func(ctx context.Context, n *cluster.Node, _ int) error {
			return n.Send(ctx, cluster.Any(), rejected(newBulk()))
		},
		"jobs": func(ctx context.Context, n *cluster.Node, i int) error {
			id := fmt.Sprint("job-", i)
			return errors.Join(jobs.Start(ctx, n, id, cluster.Any(), bulkJob{}), errorOf(jobs.Result[string](ctx, n, id)))
		},
	}

	for stream, write := range writers {
		t.Run(stream, func(t *testing.T) {
			inCrampedServer(t, func(t *testing.T, s *crampedServer) {
				const nodes = 3
				var all sync.WaitGroup
				var n *cluster.Node
				for first := range nodes {
					writer := s.join(s.NewLink(fmt.Sprint(first)), cluster.Config{})
					n = writer
					all.Go(func() {
						for i := first; i < bulkCount; i += nodes {
							if err := write(t.Context(), writer, i); err != nil {
								t.Errorf("write %d has failed: %v", i, err)
								return
							}
						}
					})
				}
				all.Wait()
				time.Sleep(time.Minute) // Dead letters take a moment.

				got := s.describe(n, stream)
				if got.Bytes < bulkCount*bulkBytes || got.Limits.MaxBytes > 128<<20 {
					t.Errorf("the stream holds %d of %d bytes, want all %d within the default size",
						got.Bytes, got.Limits.MaxBytes, bulkCount*bulkBytes)
				}
			})
		})
	}
}

// A stream that is created on first use already exists for later nodes, which therefore never provision it.
func TestStreamsGrowForLaterNodes(t *testing.T) {
	writers := map[string]func(context.Context, *cluster.Node, int) error{
		"jobs": func(ctx context.Context, n *cluster.Node, i int) error {
			id := fmt.Sprint("job-", i)
			return errors.Join(jobs.Start(ctx, n, id, cluster.Any(), bulkJob{}), errorOf(jobs.Result[string](ctx, n, id)))
		},
		"lanes": func(ctx context.Context, n *cluster.Node, _ int) error {
			return n.Send(ctx, cluster.Lane("tenant"), tenantBulk(newBulk()))
		},
	}

	for stream, write := range writers {
		t.Run(stream, func(t *testing.T) {
			inCrampedServer(t, func(t *testing.T, s *crampedServer) {
				first := s.join(s.NewLink("first"), cluster.Config{})
				s.createLanes()
				check(t, write(t.Context(), first, 0))
				check(t, first.Leave(t.Context()))

				const count = bulkCount / 2
				later := s.join(s.NewLink("later"), cluster.Config{})
				for i := 1; i < count; i++ {
					check(t, write(t.Context(), later, i))
				}
				time.Sleep(time.Minute) // Dead letters take a moment.

				if got := s.describe(later, stream); got.Bytes < count*bulkBytes {
					t.Errorf("the stream holds %d of %d bytes, want all %d", got.Bytes, got.Limits.MaxBytes, count*bulkBytes)
				}
			})
		})
	}
}

// createLanes lets a worker with lanes join and leave, so that its messages stay stored.
func (s *crampedServer) createLanes() {
	n, err := cluster.New(natstest.Dial(s.t, "", nats.InProcessServer(s.NewLink("lanes"))), cluster.Config{Cluster: "shop"})
	check(s.t, err)

	cluster.Handle(n, accept[tenantBulk], cluster.PerLane(nil))
	check(s.t, n.Join(s.t.Context()))
	check(s.t, n.Leave(s.t.Context()))
}

func TestOneBatchCanExceedTheFirstSize(t *testing.T) {
	inCrampedServer(t, func(t *testing.T, s *crampedServer) {
		n := s.join(s.NewLink("a"), cluster.Config{})
		var batch []cluster.Message
		for range bulkCount {
			batch = append(batch, newBulk())
		}

		check(t, n.SendBatch(t.Context(), cluster.Any(), batch))
		if got := s.describe(n, "work").Messages; got != bulkCount {
			t.Errorf("the queue holds %d messages, want %d", got, bulkCount)
		}
	})
}

// fillStore writes until the store refuses a value, and returns that error.
func fillStore(t *testing.T, n *cluster.Node) error {
	for i := range 2 * crampedStorage / bulkBytes {
		if err := storeBulk(t.Context(), n, i); err != nil {
			return err
		}
	}
	return nil
}

func TestSomeStreamsKeepTheirSize(t *testing.T) {
	const size = 8 << 20
	for name, prepare := range map[string]func(*crampedServer, *cluster.Node) *cluster.Node{
		"an operator has chosen the same size": func(s *crampedServer, n *cluster.Node) *cluster.Node {
			check(s.t, errorOf(n.Streams().Update(s.t.Context(), "state.documents", cluster.StreamLimits{MaxBytes: size})))
			return n
		},
		"the node has NoProvision": func(s *crampedServer, _ *cluster.Node) *cluster.Node {
			return s.join(s.NewLink("b"), cluster.Config{NoProvision: true})
		},
		"an earlier release has created it": func(s *crampedServer, n *cluster.Node) *cluster.Node {
			stream, err := s.js.Stream(s.t.Context(), "KV_catga-state_shop_documents")
			check(s.t, err)
			config := stream.CachedInfo().Config
			config.Metadata = nil
			check(s.t, errorOf(s.js.UpdateStream(s.t.Context(), config)))
			return n
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCrampedServer(t, func(t *testing.T, s *crampedServer) {
				n := s.join(s.NewLink("a"), cluster.Config{})
				check(t, storeBulk(t.Context(), n, 0))

				err := fillStore(t, prepare(s, n))
				if !errors.Is(err, cluster.ErrFull) || !strings.Contains(err.Error(), "catga streams set") {
					t.Errorf("got the error %v, want ErrFull with the command", err)
				}
				if got := s.describe(n, "state.documents").Limits.MaxBytes; got != size {
					t.Errorf("the store has %d bytes, want %d", got, size)
				}
			})
		})
	}
}

func TestGrowthSurvivesAKillDuringTheChange(t *testing.T) {
	for name, effect := range map[string]testbed.Effect{"before": testbed.CutBefore, "after": testbed.CutAfter} {
		t.Run(name, func(t *testing.T) {
			inCrampedServer(t, func(t *testing.T, s *crampedServer) {
				link := s.NewLink("victim")
				victim := s.join(link, cluster.Config{})
				survivor := s.join(s.NewLink("survivor"), cluster.Config{})
				s.SetTrap(testbed.Trap{
					Link: link, Effect: effect, OnStrike: func(*testbed.Link, testbed.Publish) { link.Kill() },
					Match: func(p testbed.Publish) bool { return strings.HasPrefix(p.Subject, "$JS.API.STREAM.UPDATE.") },
				})

				stored := 0
				for storeBulk(t.Context(), victim, stored) == nil && stored < bulkCount {
					stored++
				}
				if link.IsUp() {
					t.Fatal("the victim has not changed the stream")
				}

				for ; stored < bulkCount; stored++ {
					check(t, storeBulk(t.Context(), survivor, stored))
				}
				if got := s.describe(survivor, "state.documents").Messages; got != bulkCount {
					t.Errorf("the store has %d values, want %d", got, bulkCount)
				}
			})
		})
	}
}

func TestGrowthNeedsNoRequestFarFromTheLimit(t *testing.T) {
	inCrampedServer(t, func(t *testing.T, s *crampedServer) {
		// A node with handlers also reads the stream in order to purge it.
		nc := natstest.Dial(t, "", nats.InProcessServer(s.NewLink("a")))
		n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Sends: []cluster.Message{bulk{}}})
		check(t, err)
		defer n.Close()
		check(t, n.Observe(t.Context()))

		check(t, n.Send(t.Context(), cluster.Any(), bulk{}))
		for _, subject := range []string{"$JS.API.STREAM.*.catga_shop_WORK", "$JS.API.STREAM.CREATE.*", "$JS.API.STREAM.UPDATE.*"} {
			check(t, errorOf(s.Conn().Subscribe(subject, func(*nats.Msg) { s.requests.Add(1) })))
		}
		check(t, s.Conn().Flush())

		for range 2000 {
			check(t, n.Send(t.Context(), cluster.Any(), bulk{}))
		}
		time.Sleep(2 * time.Minute) // The cluster is idle.

		if got := s.requests.Load(); got > 0 {
			t.Errorf("the node has made %d requests about the stream, want none", got)
		}
	})
}

func TestGrowthIsLogged(t *testing.T) {
	inCrampedServer(t, func(t *testing.T, s *crampedServer) {
		var log natstest.Transcript
		n := s.join(s.NewLink("a"), cluster.Config{Log: slog.New(slog.NewTextHandler(&log, nil))})
		s.takeStorage(200 << 20)

		if err := fillStore(t, n); !errors.Is(err, cluster.ErrFull) {
			t.Fatalf("got the error %v, want ErrFull", err)
		}
		if log.Count("enlarged a stream") == 0 || log.Count("cannot grow") == 0 {
			t.Errorf("the node has logged\n%s\nwant the steps, and that the store cannot grow", &log)
		}
	})
}

func (s *crampedServer) takeStorage(bytes int64) {
	config := jetstream.StreamConfig{Name: "ALSO_TAKEN", Storage: jetstream.MemoryStorage, MaxBytes: bytes}
	check(s.t, errorOf(s.js.CreateStream(s.t.Context(), config)))
}

func TestLateStepUndoesNoUpdate(t *testing.T) {
	for name, limits := range map[string]cluster.StreamLimits{
		"size":      {MaxBytes: 100 << 20},
		"retention": {MaxAge: 24 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			inCrampedServer(t, func(t *testing.T, s *crampedServer) {
				link := s.NewLink("writer")
				writer := s.join(link, cluster.Config{})
				operator := s.join(s.NewLink("operator"), cluster.Config{})

				isHeld := make(chan struct{})
				s.SetTrap(testbed.Trap{
					Link: link, Effect: testbed.Stall, Duration: 700 * time.Millisecond,
					Match:    func(p testbed.Publish) bool { return strings.HasPrefix(p.Subject, "$JS.API.STREAM.UPDATE.") },
					OnStrike: func(*testbed.Link, testbed.Publish) { close(isHeld) },
				})

				var writing sync.WaitGroup
				writing.Go(func() {
					for i := range 75 { // That needs exactly one step.
						if err := storeBulk(t.Context(), writer, i); err != nil {
							t.Error(err)
						}
					}
				})
				<-isHeld
				check(t, errorOf(operator.Streams().Update(t.Context(), "state.documents", limits)))
				writing.Wait()

				got := s.describe(operator, "state.documents").Limits
				if got.MaxBytes != cmp.Or(limits.MaxBytes, got.MaxBytes) || got.MaxAge != cmp.Or(limits.MaxAge, got.MaxAge) {
					t.Errorf("the store has the limits %+v, want %+v", got, limits)
				}
			})
		})
	}
}

// The first operator must not take the change of the second one for a late step.
func TestConfirmationUndoesNoLaterUpdate(t *testing.T) {
	inCrampedServer(t, func(t *testing.T, s *crampedServer) {
		n := s.join(s.NewLink("a"), cluster.Config{})
		resize := func(size int64) {
			if _, err := n.Streams().Update(t.Context(), "work", cluster.StreamLimits{MaxBytes: size}); err != nil {
				t.Error(err)
			}
		}

		var first sync.WaitGroup
		first.Go(func() { resize(20 << 20) })
		time.Sleep(time.Second) // The first change awaits its confirmation.
		resize(30 << 20)
		first.Wait()

		if got := s.describe(n, "work").Limits.MaxBytes; got != 30<<20 {
			t.Errorf("the queue has %d bytes, want %d", got, 30<<20)
		}
	})
}

// Each node counts only its own writes in flight, so together they can overrun the size.
func TestConcurrentBurstsAreNotRefused(t *testing.T) {
	inCrampedServer(t, func(t *testing.T, s *crampedServer) {
		const nodes, batches, each = 6, 2, 40
		var senders []*cluster.Node
		for i := range nodes {
			senders = append(senders, s.join(s.NewLink(fmt.Sprint(i)), cluster.Config{}))
		}

		batch := slices.Repeat([]cluster.Message{newBulk()}, each)
		time.Sleep(time.Minute) // No node has to wait for its first step.

		var all sync.WaitGroup
		for _, n := range senders {
			all.Go(func() {
				for range batches {
					if err := n.SendBatch(t.Context(), cluster.Any(), batch); err != nil {
						t.Errorf("SendBatch() = %.300v, want nil", err)
					}
				}
			})
		}
		all.Wait()
	})
}
