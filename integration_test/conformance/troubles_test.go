package conformance

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

const (
	longDeadline  = 20 * time.Second       // It outlasts every trouble.
	shortDeadline = 500 * time.Millisecond // It expires during the trouble.
	troubleTime   = 3 * time.Second
)

// operation is a row of the table of troubles.
type operation struct {
	// name is the qualified name of a function or method, optionally followed by a space and a variant.
	name string
	// run prepares a call, makes it with the context from cell.begin, and returns nil if it had its usual result.
	run func(c *cell) error
}

var operations = slices.Concat(
	sendOperations(), messageOperations, nodeOperations, lockOperations, operatorOperations, registryOperations,
	stateOperations, jobOperations, workflowOperations,
)

// verdicts are statements about the cluster. No row is set up to deserve one.
var verdicts = []error{
	errWrongResult, cluster.ErrLocked, cluster.ErrNoMember, cluster.ErrNoHandler, cluster.ErrFull, cluster.ErrEvicted,
	cluster.ErrNodeTaken, cluster.ErrDuplicate, cluster.ErrNotDelayed, cluster.ErrNoSchedule, cluster.ErrNoDeadLetter,
	cluster.ErrNotQueued, cluster.ErrNotOffline, cluster.ErrNoSubscription, cluster.ErrRemoved, cluster.ErrWouldDiscard,
	cluster.ErrServerTooOld, cluster.ErrNoJetStream, cluster.ErrDenied, cluster.ErrMissing, cluster.ErrDiffers,
	state.ErrNotFound, state.ErrFenced, jobs.ErrNotFound, jobs.ErrCanceled, jobs.ErrEnded, jobs.ErrNoInput,
	jobs.ErrNoResult, jobs.ErrNotEnded, jobs.ErrNotRetryable, jobs.ErrTimeout,
}

// judge returns the rule that a call has broken, or "".
func (c *cell) judge() string {
	wraps := func(target error) bool { return errors.Is(c.err, target) }
	isUnknown := wraps(cluster.ErrUnknown)
	isNotDelivered := wraps(cluster.ErrNotDelivered)
	exception, isExcepted := exceptions[c.name]
	mayFail := isExcepted && exception.covers(c.err)

	switch {
	case c.err == nil && c.hasEffect != nil && !waitFor(time.Minute, c.hasEffect):
		return "a call that succeeds takes effect"
	case c.err == nil:
		return ""
	case slices.ContainsFunc(verdicts, wraps):
		return "trouble causes no verdict"
	case c.needsOutcome && !isUnknown && !isNotDelivered:
		return "the error wraps ErrUnknown or ErrNotDelivered"
	case isRefused(c.err) && c.hasEffect != nil && c.hasEffect():
		return "a call that is not delivered has no effect"
	case mayFail:
		return ""
	case c.deadline == longDeadline || c.took < c.deadline:
		return "a call waits for the end of the trouble"
	case !wraps(context.DeadlineExceeded):
		return "the error wraps that of the context"
	}
	return ""
}

// isRefused reports whether an error says that nothing was stored. The rows watch the last message of a batch.
func isRefused(err error) bool {
	if batch, ok := errors.AsType[*cluster.BatchError](err); ok {
		err = batch.Errors[len(batch.Errors)-1]
	}
	return errors.Is(err, cluster.ErrNotDelivered)
}

func (c *cell) report(when string) {
	c.t.Helper()
	if rule := c.judge(); rule != "" {
		c.t.Errorf("%s, %s, deadline %v: got %v after %v; want that %s", c.name, when, c.deadline, c.err, c.took, rule)
	}
}

// runAll calls all operations concurrently, at an offset from the beginning of a trouble, which returns when it is over.
func (s *stage) runAll(trouble func(), offset, deadline time.Duration) {
	var cells []*cell
	for _, op := range operations {
		cells = append(cells, s.prepare(op, deadline))
	}
	s.arrange()

	time.AfterFunc(time.Second+offset, func() {
		for _, c := range cells {
			close(c.started)
		}
	})
	pass(time.Second)
	trouble()

	for _, c := range cells {
		<-c.done
	}
	pass(5 * time.Second) // A write that was wrongly reported as not delivered has time to show.
	for _, c := range cells {
		c.report(fmt.Sprint("offset ", offset))
		c.cleanUp()
	}
}

// runTrouble begins each operation shortly before a trouble, which then interrupts it, and during the trouble.
func (s *stage) runTrouble(trouble func()) {
	s.link.SetLatency(func() time.Duration { return time.Millisecond })
	s.runAll(func() {}, 0, longDeadline)
	calm := s.measureRequests()

	s.runAll(trouble, -3500*time.Microsecond, longDeadline)
	s.runAll(trouble, 10*time.Millisecond, longDeadline)
	s.runAll(trouble, 10*time.Millisecond, shortDeadline)
	s.expectCalm(calm)
}

// measureRequests returns the requests per second of the nodes at rest.
func (s *stage) measureRequests() float64 {
	const period = 30 * time.Second
	pass(10 * time.Second)

	var requests atomic.Int64
	s.network.SetTrap(testbed.Trap{Effect: testbed.LoseRequest, Match: func(testbed.Publish) bool {
		requests.Add(1)
		return false
	}})
	defer s.network.ClearTraps()

	pass(period)
	return float64(requests.Load()) / period.Seconds()
}

// expectCalm leaves a margin for the audits whose period is longer than a measurement.
func (s *stage) expectCalm(calm float64) {
	var got float64
	for range 4 {
		got = s.measureRequests()
		if got <= 1.15*calm {
			return
		}
	}
	s.t.Errorf("the nodes make %.1f requests per second after the trouble, want %.1f as before", got, calm)
}

func (s *stage) pause() {
	s.link.Freeze()
	pass(troubleTime)
	s.link.Heal()
}

func TestTroublesOfOneServer(t *testing.T) {
	natstest.Simulated(t)

	t.Run("pause", func(t *testing.T) {
		natstest.Bubble(t, func(t *testing.T) {
			s, _ := newStandaloneStage(t, testbed.Config{})
			s.runTrouble(s.pause)
		})
	})
	t.Run("restart", func(t *testing.T) {
		natstest.Bubble(t, func(t *testing.T) {
			s, server := newStandaloneStage(t, testbed.Config{Dir: t.TempDir()})
			s.runTrouble(func() {
				s.must(server.Stop())
				pass(troubleTime)
				s.must(server.Resume(s.ctx))
			})
		})
	})
}

// accident is a trouble that strikes at one request.
type accident struct {
	name     string
	effect   testbed.Effect
	deadline time.Duration
}

var accidents = []accident{
	{"lost request", testbed.LoseRequest, longDeadline},
	{"lost request", testbed.LoseRequest, shortDeadline},
	{"lost reply", testbed.LoseReply, longDeadline},
	{"lost reply", testbed.LoseReply, shortDeadline},
	{"pause", testbed.Stall, longDeadline},
	{"disconnect", testbed.CutAfter, longDeadline},
}

// TestTroubleAtEachRequest strikes each request of each operation in turn.
func TestTroubleAtEachRequest(t *testing.T) {
	natstest.Simulated(t)

	for _, op := range operations {
		t.Run(op.name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				s, _ := newStandaloneStage(t, testbed.Config{})
				s.strikeRequest(op, accidents[0], math.MaxInt) // The first call can create streams.
				calm := s.measureRequests()

				for skip := range s.strikeRequest(op, accidents[0], math.MaxInt) {
					for _, a := range accidents {
						s.strikeRequest(op, a, skip)
					}
				}
				s.expectCalm(calm)
			})
		})
	}
}

// strikeRequest makes one call, and strikes the request that follows skip others. It returns how many it has seen.
func (s *stage) strikeRequest(op operation, a accident, skip int) int {
	c := s.prepare(op, a.deadline)
	defer c.cleanUp()
	pass(137 * time.Millisecond) // The preparation comes to rest, out of step with the periodic requests.

	var seen atomic.Int64
	var subject atomic.Value
	s.network.SetTrap(testbed.Trap{
		Effect:   a.effect,
		Duration: troubleTime,
		Skip:     skip,
		Match:    func(p testbed.Publish) bool { return p.Reply != "" && seen.Add(1) > 0 },
		OnStrike: func(link *testbed.Link, p testbed.Publish) {
			subject.Store(p.Subject)
			if a.effect == testbed.CutAfter {
				time.AfterFunc(50*time.Millisecond, link.Heal)
			}
		},
	})
	close(c.started)
	<-c.done
	s.network.ClearTraps()

	pass(300 * time.Millisecond) // All nodes have reconnected by then.
	if a.effect == testbed.Stall {
		pass(troubleTime - c.took)
	}
	c.report(fmt.Sprint(a.name, " at ", subject.Load()))
	return int(seen.Load())
}
