package jobsearch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/pace"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// A bucket with history answers like a current replica and a lagging one together.
func TestSearchSkipsReplacedRevisions(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		index := &Index{NC: natstest.Memory(t).Dial(t), Cluster: "test"}
		bucket := provision.Config(index.Cluster, wire.Jobs, jetstream.StreamConfig{MaxMsgsPerSubject: 2, AllowDirect: true})
		if err := provision.Ensure(ctx, index.NC, provision.Options{}, bucket); err != nil {
			t.Fatal(err)
		}
		search := index.NewSearch(Query{
			Matches: func(j *jobrecord.Record) bool { return j.State == jobrecord.Waiting },
			Pacer:   new(pace.Pacer),
		})
		var last uint64
		for _, w := range []struct{ id, state string }{
			{"a", "waiting"}, {"b", "waiting"}, {"c", "waiting"}, {"a", "waiting"}, {"b", "done"},
		} {
			record := fmt.Appendf(nil, `{"id":%q,"kind":"k","state":%q}`, w.id, w.state)
			ack, err := search.js.Publish(ctx, index.Cluster.KeySubject(wire.Jobs, wire.JobKey(w.id)), record)
			if err != nil {
				t.Fatal(err)
			}
			last = ack.Sequence
		}
		search.SetRange(1, last, last)
		var got []string
		err := search.Visit(ctx, time.Time{}, func(j *jobrecord.Record) bool {
			got = append(got, j.ID)
			return true
		})
		if want := []string{"a", "c"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	})
}
