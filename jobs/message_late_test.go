package jobs

import (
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
