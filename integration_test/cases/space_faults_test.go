package cases_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// These tests aim a fault at the request with which a node frees space.

// withSmallStreams calls test with a server whose events and jobs have 1 MiB each.
func withSmallStreams(t *testing.T, test func(t *testing.T, s *testbed.Server, join func(*testbed.Link, func(*cluster.Node)) *cluster.Node)) {
	t.Helper()
	natstest.Bubble(t, func(t *testing.T) {
		s, err := testbed.Start(t.Context(), testbed.Config{})
		check(t, err)
		t.Cleanup(s.Close)

		test(t, s, func(link *testbed.Link, register func(*cluster.Node)) *cluster.Node {
			nc, err := cluster.Dial(t.Context(), "", nats.InProcessServer(link))
			check(t, err)
			t.Cleanup(nc.Close)

			limits := map[string]cluster.StreamLimits{"events": {MaxBytes: 1 << 20}, "jobs": {MaxBytes: 1 << 20}}
			n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: link.Name(), Streams: limits, Log: slog.New(slog.DiscardHandler)})
			check(t, err)
			t.Cleanup(func() { _ = n.Close() })

			register(n)
			check(t, n.Join(t.Context()))
			return n
		})
	})
}

func TestAFaultWhileEventsAreTrimmedLosesNone(t *testing.T) {
	natstest.Heavy(t)
	effects := map[string]testbed.Effect{"lost request": testbed.LoseRequest, "lost reply": testbed.LoseReply, "late request": testbed.Stall}
	for name, effect := range effects {
		t.Run(name, func(t *testing.T) {
			withSmallStreams(t, func(t *testing.T, s *testbed.Server, join func(*testbed.Link, func(*cluster.Node)) *cluster.Node) {
				handled := &handledSet{}
				join(s.NewLink("billing"), func(n *cluster.Node) {
					cluster.Subscribe(n, "billing", func(_ context.Context, m *cluster.Msg[placed]) error {
						time.Sleep(100 * time.Millisecond) // This is the work.
						handled.add(m.Body.N)
						return nil
					}, cluster.Concurrency(1))
				})
				link := s.NewLink("shop")
				shop := join(link, func(*cluster.Node) {})

				var hasStruck atomic.Bool
				s.SetTrap(testbed.Trap{
					Link: link, Effect: effect, Duration: 5 * time.Second,
					Match:    func(p testbed.Publish) bool { return p.Subject == "$JS.API.STREAM.PURGE.catga_test_EVENTS" },
					OnStrike: func(*testbed.Link, testbed.Publish) { hasStruck.Store(true) },
				})
				mustPublishPlaced(t, shop, 0, 200)
				handled.await(t, 200)
				if !hasStruck.Load() {
					t.Error("the publisher has not trimmed the stream")
				}
			})
		})
	}
}

// scan is a job whose input is too large for its record.
type scan struct{ Image string }

func (scan) Kind() string { return "page.scan" }
func (scan) KeepInput()   {}

// A sweep deletes the input of a job before it replaces the record.
func TestACrashWhileAJobIsShrunkKeepsItsID(t *testing.T) {
	natstest.Heavy(t)
	for name, effect := range map[string]testbed.Effect{"before the record": testbed.CutBefore, "after the record": testbed.CutAfter} {
		t.Run(name, func(t *testing.T) {
			withSmallStreams(t, func(t *testing.T, s *testbed.Server, join func(*testbed.Link, func(*cluster.Node)) *cluster.Node) {
				ctx := t.Context()
				input, result := scan{strings.Repeat("x", 30<<10)}, strings.Repeat("y", 10<<10)
				var runs atomic.Int64
				register := func(n *cluster.Node) {
					jobs.Handle(n, func(_ context.Context, m *cluster.Msg[scan]) (string, error) {
						if m.ID == "scan-0" {
							runs.Add(1)
						}
						return result, nil
					})
				}
				link := s.NewLink("first")
				n := join(link, register)
				s.SetTrap(testbed.Trap{
					Link: link, Effect: effect,
					Match: func(p testbed.Publish) bool {
						return strings.HasSuffix(p.Subject, wire.JobKey("scan-0")) && bytes.Contains(p.Payload, []byte("the result was dropped"))
					},
					OnStrike: func(l *testbed.Link, _ testbed.Publish) { l.Kill() },
				})

				for i := 0; link.IsUp(); i++ {
					if i == 60 {
						t.Fatal("the first job was not shrunk")
					}
					_ = jobs.Start(ctx, n, fmt.Sprint("scan-", i), cluster.Any(), input) // The node can die during the call.
					time.Sleep(10 * time.Second)                                         // The time is fake.
				}
				n.Conn().Close()

				n = join(s.NewLink("second"), register)
				if _, err := jobs.Input[scan](ctx, n, "scan-0"); !errors.Is(err, jobs.ErrNoInput) {
					t.Errorf("Input() = %v, want ErrNoInput", err)
				}
				if got, err := jobs.Result[string](ctx, n, "scan-0"); got != result && !errors.Is(err, jobs.ErrNoResult) {
					t.Errorf("Result() has %d bytes, %v, want the whole result or ErrNoResult", len(got), err)
				}
				check(t, errorOf(jobs.Inspect(ctx, n, "scan-0")))

				for i := range 8 {
					check(t, jobs.Start(ctx, n, fmt.Sprint("later-", i), cluster.Any(), input))
					time.Sleep(10 * time.Second) // The time is fake.
				}
				check(t, jobs.Start(ctx, n, "scan-0", cluster.Any(), input))
				if _, err := jobs.Result[string](ctx, n, "scan-0"); !errors.Is(err, jobs.ErrNoResult) || runs.Load() != 1 {
					t.Errorf("Result() = %v after %d runs, want ErrNoResult after one", err, runs.Load())
				}
			})
		})
	}
}
