package jobs

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/jobrecord"
)

func TestLateEffectSparesTheNextJobWithTheID(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		n := clustertest.New(t).Join(cluster.Config{Node: "n", Sends: []cluster.Message{cluster.Raw{Name: "k"}}}, nil)
		if err := Start(t.Context(), n, "x", cluster.Any(), cluster.Raw{Name: "k"}, cluster.After(time.Hour)); err != nil {
			t.Fatal(err)
		}
		deleted := record{ID: "x", Kind: "k", State: jobrecord.Waiting}
		deleted.Notes.Incarnation = newIncarnation()
		if err := storeOf(n).ExpediteUndos(t.Context(), &deleted); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // The server delivers what is due.
		if delayed, err := n.Queued().Count(t.Context(), cluster.QueuedFilter{State: cluster.QueuedDelayed}); delayed != 1 {
			t.Errorf("%d messages are delayed (%v), want that of the later job", delayed, err)
		}
	})
}

// A deposed leader of the bucket can return the final record that PushOrStart has replaced.
func TestUnconfirmedEndDropsOnlyOlderMessages(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		w := &worker{store: storeOf(clustertest.New(t).Join(cluster.Config{Node: "n"}, nil))}
		unreachable, cancel := context.WithCancel(t.Context())
		cancel()
		done := record{ID: "x", Kind: "k", State: jobrecord.Done, Changed: time.Now()}
		for offset, want := range map[time.Duration]error{-time.Second: nil, time.Second: cluster.ErrSnoozed} {
			d := delivery{ID: "x", Kind: "k", Incarnation: "I", Sent: done.Changed.Add(offset)}
			if err := w.confirmAndSettle(unreachable, &done, &d, ErrEnded); !errors.Is(err, want) {
				t.Errorf("a message that was sent %v after the end is settled with %v, want %v", offset, err, want)
			}
		}
	})
}

func TestStalledCancellationAffectsOnlyItsOwnJob(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		ctx, s := t.Context(), storeOf(clustertest.New(t).Join(cluster.Config{Node: "n"}, nil))
		notes := jobrecord.Notes{Incarnation: newIncarnation()}
		for id, c := range map[string]struct {
			read, stored record
			canceled     bool
		}{
			"renewed":    {record{Notes: notes}, record{Notes: notes, Life: jobrecord.Life{Round: "R", Identity: "R", Renewals: 1}}, false},
			"restarted":  {record{Notes: notes}, record{Notes: notes, Life: jobrecord.Life{Round: "R", Identity: "R"}}, true},
			"replaced":   {record{Created: 1}, record{Created: 2, Notes: notes}, false},
			"identified": {record{Created: 1}, record{Created: 1, Notes: notes}, true},
		} {
			c.read.ID = id
			c.stored.ID = id
			c.stored.Kind = "k"
			c.stored.State = jobrecord.Waiting
			if err := s.records.Write(ctx, &c.stored); err != nil {
				t.Fatal(err)
			}
			runs := []record{c.read}
			refusal := s.cancelListedRuns(ctx, runs, new(s.newCancelReceipt(id, runs)))
			if j, err := s.records.Read(ctx, id); err != nil || (j.State == jobrecord.Canceled) != c.canceled {
				t.Errorf("the %s job is %s (%v, %v)", id, j.State, refusal, err)
			}
		}
	})
}
