package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// actOnID is a handler whose job does what the first word of its ID says.
func actOnID(ctx context.Context, _ *cluster.Node, id string) (bool, error) {
	switch what, rest, _ := strings.Cut(id, " "); what {
	case "approve":
		return jobs.AwaitSignal[bool](ctx, "approval", time.Hour)
	case "sleep":
		return true, jobs.Sleep(ctx, rest, time.Hour)
	case "await":
		return true, jobs.AwaitJobs(ctx, rest)
	case "fail":
		return false, cluster.Permanent(errors.New("no"))
	}
	return true, nil
}

func count(t *testing.T, n *cluster.Node, f jobs.Filter) jobs.Counts {
	t.Helper()
	counts, err := jobs.Count(t.Context(), n, f)
	if err != nil {
		t.Fatal(err)
	}
	return counts
}

func TestCountAgreesWithList(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		n := c.Node("n", handleFlows(actOnID))
		if empty := count(t, n, jobs.Filter{}); len(empty.States)+len(empty.Waits) > 0 || empty.Searched != 1 {
			t.Errorf("without a bucket, got %+v", empty)
		}
		began := time.Now()
		for i := range 40 { // These fill segments of the index.
			for _, what := range []string{"approve", "fail", "done", "await approve"} {
				start(t, n, fmt.Sprint(what, " ", i), flow{}, jobs.Label("odd", fmt.Sprint(i%2)))
				time.Sleep(200 * time.Millisecond)
			}
		}
		start(t, n, "later", flow{}, cluster.After(time.Hour))
		writeUnindexed(t, n, "old", "failed")
		wantError(t, jobs.Cancel(t.Context(), n, "approve 0"), nil)
		time.Sleep(time.Second)

		for _, f := range []jobs.Filter{{}, {Kind: "export"}, {Labels: map[string]string{"odd": "1"}}, {Since: began.Add(9 * time.Second)}} {
			counts := count(t, n, f)
			for _, f.State = range []jobs.State{jobs.Waiting, jobs.Running, jobs.Done, jobs.Failed, jobs.Canceled} {
				if listed := len(listIDs(t, n, f)); listed != counts.States[f.State] || listed != count(t, n, f).States[f.State] {
					t.Errorf("%+v lists %d jobs, but the counts are %v", f, listed, counts.States)
				}
			}
		}
		all := count(t, n, jobs.Filter{Limit: 1})
		var waits []string
		for _, w := range all.Waits {
			waits = append(waits, fmt.Sprintf("%s: %d, %s since %v", w.WaitsFor, w.Jobs, w.Oldest, w.Since.Sub(began).Round(200*time.Millisecond)))
		}
		if want := []string{"signal approval: 39, approve 1 since 800ms", "job: 39, await approve 1 since 1.4s"}; !slices.Equal(waits, want) {
			t.Errorf("the waits are %q, want %q", waits, want)
		}

		c.SetLatency(time.Millisecond)
		sum, calls := map[jobs.State]int{}, 0
		for f := (jobs.Filter{MaxWait: time.Millisecond}); calls == 0 || f.Cursor != ""; calls++ {
			slice := count(t, n, f)
			for state, n := range slice.States {
				sum[state] += n
			}
			f.Cursor = slice.Next
		}
		if !maps.Equal(sum, all.States) || calls < 3 {
			t.Errorf("%d slices add up to %v, want several and %v", calls, sum, all.States)
		}
		if _, err := jobs.Count(t.Context(), n, jobs.Filter{State: "gone"}); cluster.HTTPStatus(err) != http.StatusBadRequest {
			t.Errorf("an unknown state gave %v", err)
		}
	})
}

func TestCountBoundsItsGroups(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		n := clustertest.New(t).Node("n", handleFlows(actOnID))
		for i := range 60 {
			start(t, n, fmt.Sprint("sleep ", i), flow{})
			time.Sleep(200 * time.Millisecond)
		}
		waits := count(t, n, jobs.Filter{State: jobs.Waiting}).Waits
		if rest := waits[0]; len(waits) != 51 || rest.WaitsFor != "sleep" || rest.Jobs != 10 || rest.Oldest != "sleep 0" {
			t.Errorf("got %d groups, of which the first is %+v", len(waits), rest)
		}
	})
}

func TestCountReadsBatches(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		const each = 1000
		_, n, _ := newPausedFlows(t)
		wantError(t, startForTenants(t.Context(), n, each, "a b c", nil), nil)
		wantCanceled(t, n, ofTenant("b"), each) // This leaves gaps.

		for _, f := range []jobs.Filter{{}, {State: jobs.Waiting}, {State: jobs.Canceled}, ofTenant("c")} {
			before := n.Conn().Stats().OutMsgs
			batched := count(t, n, f).States
			requests := int(n.Conn().Stats().OutMsgs - before)

			f.MaxWait = time.Hour
			single := count(t, n, f).States
			if total := single[jobs.Waiting] + single[jobs.Canceled]; !maps.Equal(batched, single) || total < each || requests > total/2 {
				t.Errorf("%+v counts %v with %d requests, want %v with at most %d", f, batched, requests, single, total/2)
			}
		}
	})
}
