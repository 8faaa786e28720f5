package state_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// teller is one delivery to a handler.
type teller struct {
	ctx     context.Context
	c       *clustertest.Cluster
	m       *cluster.Msg[receipt]
	s, fees *state.Store[int]
}

func (h teller) add(ctx context.Context, s *state.Store[int], key string) error {
	_, err := s.Update(ctx, key, func(n *int) error { *n++; return nil }, state.By(h.m))
	return err
}

func (h teller) book(key string) error { return h.add(h.ctx, h.s, key) }

func TestSecondChangeWithBy(t *testing.T) {
	errFailed := errors.New("failed")
	for name, tc := range map[string]struct {
		handle    func(h teller) error
		isRefused bool
	}{
		"a second update": {isRefused: true, handle: func(h teller) error {
			return errors.Join(h.book("ann"), h.book("ann"))
		}},
		"a deletion after an update": {isRefused: true, handle: func(h teller) error {
			return errors.Join(h.book("ann"), h.s.Delete(h.ctx, "ann", state.By(h.m)))
		}},
		"a second update that only the retry reaches": {isRefused: true, handle: func(h teller) error {
			if err := h.book("ann"); err != nil || h.m.Attempt == 1 {
				return errors.Join(err, errFailed)
			}
			return h.book("ann")
		}},
		"another key and another store": {handle: func(h teller) error {
			return errors.Join(h.book("ann"), h.book("bob"), h.add(h.ctx, h.fees, "ann"))
		}},
		"a redelivery": {handle: func(h teller) error {
			if err := h.book("ann"); err != nil || h.m.Attempt > 1 {
				return err
			}
			return errFailed
		}},
		"a call after a refused change": {handle: func(h teller) error {
			_, _ = h.s.Update(h.ctx, "ann", func(*int) error { return errFailed }, state.By(h.m))
			return h.book("ann")
		}},
		"all calls again after an unknown outcome": {handle: func(h teller) error {
			if err := h.book("bob"); err != nil {
				return err
			}
			h.c.LoseReply("worker", 1)
			short, cancel := context.WithTimeout(h.ctx, 100*time.Millisecond)
			defer cancel()
			if err := h.add(short, h.s, "ann"); !errors.Is(err, cluster.ErrUnknown) {
				return cluster.Permanent(errors.Join(errors.New("the outcome is known"), err))
			}
			return errors.Join(h.book("bob"), h.book("ann"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Heavy(t)
			clustertest.FakeTime(t, func(t *testing.T) {
				var log natstest.Transcript
				var s, fees *state.Store[int]
				c := clustertest.New(t)
				worker := c.Join(cluster.Config{Node: "worker", Log: log.WarnLogger()}, func(n *cluster.Node) {
					s = must(state.Open[int](t.Context(), n, "shop"))
					fees = must(state.Open[int](t.Context(), n, "fees"))
					cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[receipt]) error {
						return tc.handle(teller{ctx, c, m, s, fees})
					})
				})
				must(0, worker.Send(t.Context(), cluster.Key("ann"), receipt{}))
				time.Sleep(5 * time.Second) // The first retry is over by then.

				dead := c.DeadLetters()
				isRefused := len(dead) == 1 && strings.Contains(dead[0].Reason, "in a single call")
				if isRefused != tc.isRefused || !isRefused && len(dead) > 0 {
					t.Errorf("the dead letters are %+v, want a refusal: %v", dead, tc.isRefused)
				}
				if got := must(s.Get(t.Context(), "ann")); got != 1 {
					t.Errorf("the value is %d, want 1", got)
				}
				if strings.Contains(log.String(), "state.By skips") {
					t.Errorf("the node logs %q, want no warning of a skipped change", &log)
				}
			})
		})
	}
}
