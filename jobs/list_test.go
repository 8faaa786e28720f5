package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

type export struct{ Outcome string }

func (export) Kind() string { return "export" }

func handleExports(n *cluster.Node) {
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[export]) (string, error) {
		switch m.Body.Outcome {
		case "fail":
			return "", cluster.Permanent(errors.New("the disk is full"))
		case "reject":
			return "", &cluster.HandlerError{Code: http.StatusConflict, Message: "exported before"}
		}
		return "export.csv", nil
	})
}

// listIDs follows the cursors of a list to its end.
func listIDs(t *testing.T, n *cluster.Node, f jobs.Filter) (ids []string) {
	t.Helper()
	for searched := 0.0; ; {
		page, err := jobs.List(t.Context(), n, f)
		if err != nil {
			t.Fatal(err)
		}
		if page.Searched <= searched || (page.Searched == 1) != (page.Next == "") || f.Limit > 0 && len(page.Jobs) > f.Limit {
			t.Fatalf("after %v, got a page of %d jobs at %v with the cursor %q", searched, len(page.Jobs), page.Searched, page.Next)
		}
		for _, j := range page.Jobs {
			ids = append(ids, j.ID)
		}
		if f.Cursor, searched = page.Next, page.Searched; f.Cursor == "" {
			return ids
		}
	}
}

func wantListed(t *testing.T, n *cluster.Node, f jobs.Filter, want ...string) {
	t.Helper()
	if got := listIDs(t, n, f); !slices.Equal(got, want) {
		t.Errorf("%+v lists %q, want %q", f, got, want)
	}
}

// writeUnindexed stores a record as the first releases do.
func writeUnindexed(t *testing.T, n *cluster.Node, id, state string) {
	t.Helper()
	subject := wire.Cluster(n.Cluster()).KeySubject(wire.Jobs, wire.JobKey(id))
	if _, err := n.Conn().Request(subject, fmt.Appendf(nil, `{"id":%q,"kind":"export","state":%q}`, id, state), 20*time.Second); err != nil {
		t.Fatal(err)
	}
}

func TestListFilters(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleExports)
		wantListed(t, n, jobs.Filter{}) // There is no bucket yet.

		var times []time.Time
		for i, outcome := range []string{"done", "fail", "reject", "delayed"} {
			times = append(times, time.Now())
			opts := []cluster.SendOption{jobs.Label("customer", fmt.Sprint(i%2)), jobs.Label("plan", "a=b ü")}
			if outcome == "delayed" {
				opts = append(opts, cluster.After(time.Hour))
			}
			start(t, n, outcome, export{outcome}, opts...)
			time.Sleep(time.Second)
		}
		if err := n.Send(t.Context(), cluster.Any(), export{}, cluster.ID("sent"), jobs.Label("customer", "7")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)

		wantListed(t, n, jobs.Filter{Limit: 2}, "sent", "delayed", "reject", "fail", "done")
		wantListed(t, n, jobs.Filter{Kind: "export", State: jobs.Failed}, "reject", "fail")
		wantListed(t, n, jobs.Filter{Kind: "other"})
		wantListed(t, n, jobs.Filter{Labels: map[string]string{"customer": "1", "plan": "a=b ü"}}, "delayed", "fail")
		wantListed(t, n, jobs.Filter{Labels: map[string]string{"customer": "7"}}, "sent")
		wantListed(t, n, jobs.Filter{Since: times[1], Until: times[3], Limit: 1}, "reject", "fail")
		wantListed(t, n, jobs.Filter{Since: time.Unix(1<<40, 0)})
		wantListed(t, n, jobs.Filter{Until: time.Unix(-1<<40, 0)})
		if j, err := jobs.Get(t.Context(), n, "done"); err != nil || j.Labels["customer"] != "0" {
			t.Errorf("got %+v, %v", j, err)
		}
	})
}

// The index must only save reads. Whatever it lacks is found without it.
func TestListWithPartialIndex(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleExports)
		var all, failed []string
		for i := range 900 {
			id, outcome := fmt.Sprint("job-", i), "done"
			if all = append(all, id); i%100 < 2 {
				failed, outcome = append(failed, id), "reject"
			}
			if i%100 == 1 {
				writeUnindexed(t, n, id, "failed")
				continue
			}
			start(t, n, id, export{outcome})
			time.Sleep(time.Millisecond)
		}
		writeUnindexed(t, n, "job-5", "failed") // The index describes it as done.
		all, failed = append(slices.Delete(all, 5, 6), "job-5"), append(failed, "job-5")
		slices.Reverse(all)
		slices.Reverse(failed)

		names := wire.Cluster(n.Cluster())
		reads, err := n.Conn().SubscribeSync("$JS.API.DIRECT.GET." + names.Stream(wire.Jobs))
		if err != nil {
			t.Fatal(err)
		}
		wantListed(t, n, jobs.Filter{State: jobs.Failed}, failed...)
		if count, _, _ := reads.Pending(); count == 0 || count > 400 {
			t.Errorf("the search took %d reads, want far fewer than there are jobs", count)
		}
		_ = reads.Unsubscribe()
		wantListed(t, n, jobs.Filter{State: jobs.Waiting})
		wantListed(t, n, jobs.Filter{Limit: 333}, all...)

		js, _ := jetstream.New(n.Conn())
		bucket, err := js.Stream(t.Context(), names.Stream(wire.Jobs))
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(9) {
			subject := names.KeySubject(wire.Jobs, wire.JobIndexKey(bucket.CachedInfo().State.FirstSeq/wire.JobIndexSpan+i))
			if i == 3 {
				_, err = js.PublishMsg(t.Context(), &nats.Msg{Subject: subject, Data: []byte("\x01\x02\x00\xff")})
			} else {
				err = bucket.Purge(t.Context(), jetstream.WithPurgeSubject(subject))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		wantListed(t, n, jobs.Filter{State: jobs.Failed, Limit: 7}, failed...)
	})
}

func TestPageCostIsIndependentOfTheNumberOfJobs(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleExports)
		for i := range 3000 {
			start(t, n, fmt.Sprint("job-", i), export{}, cluster.After(time.Hour))
		}
		page, err := jobs.List(t.Context(), n, jobs.Filter{Limit: 1000})
		if err != nil {
			t.Fatal(err)
		}
		reads, err := n.Conn().SubscribeSync("$JS.API.DIRECT.GET." + wire.Cluster(n.Cluster()).Stream(wire.Jobs))
		if err != nil {
			t.Fatal(err)
		}
		if page, err = jobs.List(t.Context(), n, jobs.Filter{Cursor: page.Next}); err != nil || len(page.Jobs) != 50 {
			t.Fatalf("got %d jobs, %v", len(page.Jobs), err)
		}
		requests, segments := 0, 0
		for m, err := reads.NextMsg(time.Second); err == nil; m, err = reads.NextMsg(time.Second) {
			requests, segments = requests+1, segments+strings.Count(string(m.Data), ".index-")
		}
		if segments == 0 || segments > 4 || requests > 200 {
			t.Errorf("a page of 50 jobs took %d requests and %d segments of the index", requests, segments)
		}
	})
}

func TestLabelsReturnWithTheMessage(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleExports)
		start(t, n, "x", export{}, jobs.Label("customer", "17"), cluster.After(time.Second))
		writeUnindexed(t, n, "x", "waiting")
		time.Sleep(3 * time.Second)
		wantListed(t, n, jobs.Filter{State: jobs.Done, Labels: map[string]string{"customer": "17"}}, "x")
	})
}

func TestListCrossesExpiredSequences(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleExports)
		start(t, n, "first", export{})
		js, _ := jetstream.New(n.Conn())
		name := wire.Cluster(n.Cluster()).Stream(wire.Jobs)
		bucket, err := js.Stream(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		writeUnindexed(t, n, "old", "failed")
		for range 70_000 { // Each write deletes the previous one.
			_ = n.Conn().Publish(wire.Cluster(n.Cluster()).KeySubject(wire.Jobs, "other"), nil)
		}
		time.Sleep(time.Second)
		writeUnindexed(t, n, "new", "failed")
		if info, err := bucket.Info(t.Context()); err != nil || info.State.LastSeq-info.State.FirstSeq < 70_000 {
			t.Fatalf("got %+v, %v", info, err)
		}
		reads, err := n.Conn().SubscribeSync("$JS.API.DIRECT.GET." + name)
		if err != nil {
			t.Fatal(err)
		}
		wantListed(t, n, jobs.Filter{Limit: 1}, "new", "old", "first")
		if count, _, _ := reads.Pending(); count > 100 {
			t.Errorf("the search took %d reads", count)
		}
	})
}

func TestListRefusesInvalidInput(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleExports)
		for _, f := range []jobs.Filter{
			{State: "broken"},
			{Kind: "a b"},
			{Limit: -1},
			{Limit: 1001},
			{MaxWait: -1},
			{Cursor: "x"},
			{Cursor: "1-2"},
			{Cursor: "2-0"},
			{Cursor: "2-1 "},
			{Labels: map[string]string{"customer": ""}},
		} {
			if _, err := jobs.List(t.Context(), n, f); cluster.HTTPStatus(err) != http.StatusBadRequest {
				t.Errorf("%+v: %v", f, err)
			}
		}
		var many []cluster.SendOption
		for i := range 17 {
			many = append(many, jobs.Label(fmt.Sprint("n", i), "v"))
		}
		for i, opts := range [][]cluster.SendOption{
			many,
			{jobs.Label("", "v")},
			{jobs.Label("a=b", "v")},
			{jobs.Label("n", "\xff")},
			{jobs.Label("n", "a\nb")},
			{jobs.Label("n", " v")},
			{jobs.Label("n", strings.Repeat("v", 257))},
			{jobs.Label("n", "1"), jobs.Label("n", "2")},
		} {
			err := jobs.Start(t.Context(), n, "x", cluster.Any(), export{}, opts...)
			if !errors.Is(err, cluster.ErrNotDelivered) || cluster.HTTPStatus(err) != http.StatusBadRequest {
				t.Errorf("labels %d: %v", i, err)
			}
		}
		start(t, n, "x", export{}, many[:16]...)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := jobs.List(ctx, n, jobs.Filter{}); !errors.Is(err, context.Canceled) {
			t.Errorf("a canceled search returned %v", err)
		}
	})
}
