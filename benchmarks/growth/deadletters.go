package growth

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
)

const pageSize = 100

var deadLetterOperations = []operation{
	{name: "dead_list", size: 50_000, unit: "dead letters", note: "List", run: withDeadLetters(listLetters, keepsAll)},
	{
		name: "dead_page", size: 50_000, unit: "dead letters", run: withDeadLetters(pageLetters, keepsAll),
		note: "Find, all pages of 100",
	},
	{
		name: "dead_group", size: 50_000, unit: "dead letters", run: withDeadLetters(groupLetters, keepsAll),
		note: "Groups",
	},
	{
		name: "dead_replay", size: 50_000, unit: "dead letters", run: withDeadLetters(replayLetters, removesAll),
		note: "ReplayAll, and handle them",
	},
	{
		name: "dead_drop", size: 50_000, unit: "dead letters", run: withDeadLetters(dropLetters, removesAll),
		note: "DropAll",
	},
	{
		name: "dashboard_page", size: 10_000, unit: "dead letters", note: "the groups, then all pages of 100",
		run: withDeadLetters(pageInDashboard, keepsAll),
	},
	{
		name: "dashboard_replay", size: 10_000, unit: "dead letters", note: "the groups, then replay in steps of 100",
		run: withDeadLetters(replayInDashboard, removesAll),
	},
}

// deadQueue is a cluster whose items have all become dead letters in one group, and whose handler succeeds again.
type deadQueue struct {
	size     int
	operator *cluster.Node
	handled  *checklist
}

// effect is what an operation does to the dead letters.
type effect bool

const (
	keepsAll   effect = false
	removesAll effect = true
)

// withDeadLetters measures f on a deadQueue and verifies its effect.
func withDeadLetters(f func(context.Context, deadQueue) error, want effect) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		q, err := fillDeadQueue(ctx, t)
		if err != nil {
			return err
		}
		if err := t.measure(func() error { return f(ctx, q) }); err != nil {
			return err
		}
		left, err := q.count(ctx)
		if err != nil {
			return err
		}
		if want == removesAll {
			return expect("dead letters left", left, 0)
		}
		return expect("dead letters left", left, t.size)
	}
}

func fillDeadQueue(ctx context.Context, t *trial) (q deadQueue, err error) {
	handled := newChecklist(t.size)
	var fixed atomic.Bool
	q = deadQueue{size: t.size, handled: handled}
	q.operator, err = startService(ctx, t, 1, func(node *cluster.Node) {
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[item]) error {
			if !fixed.Load() {
				return cluster.Permanent(fmt.Errorf("order %d was rejected", 100_000+m.Body.N))
			}
			handled.mark(m.Body.N)
			return nil
		}, cluster.Concurrency(64))
	})
	if err != nil {
		return q, err
	}
	if err := sendBatches(ctx, q.operator, cluster.Any(), t.size); err != nil {
		return q, err
	}
	for {
		count, err := q.count(ctx)
		if err != nil || count >= t.size {
			fixed.Store(true)
			return q, err
		}
		if err := sleep(ctx, 50*time.Millisecond); err != nil {
			return q, err
		}
	}
}

func (q deadQueue) count(ctx context.Context) (int, error) {
	return sumOverview(ctx, q.operator, func(k cluster.KindOverview) int { return k.Dead })
}

// markLetters marks the item in each dead letter. It returns the Seq of the last one, or 0 if there is none.
func markLetters(found *checklist, letters iter.Seq2[cluster.DeadLetter, error]) (last uint64, err error) {
	for letter, err := range letters {
		if err != nil {
			return 0, err
		}
		var it item
		if err := json.Unmarshal(letter.Message.Data, &it); err != nil {
			return 0, err
		}
		found.mark(it.N)
		last = letter.Seq
	}
	return last, nil
}

func listLetters(ctx context.Context, q deadQueue) error {
	found := newChecklist(q.size)
	if _, err := markLetters(found, q.operator.DeadLetters().List(ctx, "")); err != nil {
		return err
	}
	return found.verify()
}

func pageLetters(ctx context.Context, q deadQueue) error {
	found := newChecklist(q.size)
	for filter := (cluster.DeadFilter{Kind: item{}.Kind(), Limit: pageSize}); ; {
		last, err := markLetters(found, q.operator.DeadLetters().Find(ctx, filter))
		if err != nil {
			return err
		}
		if last == 0 {
			return found.verify()
		}
		filter.After = last
	}
}

func groupLetters(ctx context.Context, q deadQueue) error {
	groups, err := q.operator.DeadLetters().Groups(ctx, cluster.DeadFilter{})
	if err != nil {
		return err
	}
	if err := expect("groups", len(groups), 1); err != nil {
		return err
	}
	return expect("dead letters in the group", groups[0].Count, q.size)
}

func replayLetters(ctx context.Context, q deadQueue) error {
	count, err := q.operator.DeadLetters().ReplayAll(ctx, cluster.DeadFilter{})
	if err != nil {
		return err
	}
	if err := expect("replayed", count, q.size); err != nil {
		return err
	}
	return q.handled.wait(ctx)
}

func dropLetters(ctx context.Context, q deadQueue) error {
	count, err := q.operator.DeadLetters().DropAll(ctx, cluster.DeadFilter{})
	if err != nil {
		return err
	}
	return expect("dropped", count, q.size)
}

// openDashboard returns a dashboard and the ID of the only group of dead letters.
func openDashboard(ctx context.Context, node *cluster.Node) (h http.Handler, group string, err error) {
	h = dashboard.Handler(node, dashboard.Config{Authorize: func(*http.Request, dashboard.Action) error { return nil }})
	var response struct{ Groups []dashboard.Group }
	if err := callDashboard(ctx, h, http.MethodGet, "dead", "", &response); err != nil {
		return nil, "", err
	}
	if err := expect("groups", len(response.Groups), 1); err != nil {
		return nil, "", err
	}
	return h, response.Groups[0].ID, nil
}

func callDashboard(ctx context.Context, h http.Handler, method, path, body string, response any) error {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, "/api/v1/"+path, strings.NewReader(body)))
	if w.Code != http.StatusOK {
		return fmt.Errorf("%s %s: status %d: %s", method, path, w.Code, w.Body)
	}
	return json.Unmarshal(w.Body.Bytes(), response)
}

func pageInDashboard(ctx context.Context, q deadQueue) error {
	h, group, err := openDashboard(ctx, q.operator)
	if err != nil {
		return err
	}
	found := newChecklist(q.size)
	for before := uint64(0); ; {
		var page struct {
			Letters []dashboard.Letter
			Next    uint64
		}
		path := fmt.Sprintf("dead?group=%s&limit=%d&before=%d", url.QueryEscape(group), pageSize, before)
		if err := callDashboard(ctx, h, http.MethodGet, path, "", &page); err != nil {
			return err
		}
		for _, letter := range page.Letters {
			var it item
			if err := json.Unmarshal([]byte(letter.Body), &it); err != nil {
				return err
			}
			found.mark(it.N)
		}
		if before = page.Next; before == 0 {
			return found.verify()
		}
	}
}

func replayInDashboard(ctx context.Context, q deadQueue) error {
	h, group, err := openDashboard(ctx, q.operator)
	if err != nil {
		return err
	}
	request := fmt.Sprintf(`{"group": %q, "limit": %d}`, group, pageSize)
	for {
		var step dashboard.Settled
		if err := callDashboard(ctx, h, http.MethodPost, "dead/replay", request, &step); err != nil {
			return err
		}
		if step.Left == 0 {
			return q.handled.wait(ctx)
		}
	}
}
