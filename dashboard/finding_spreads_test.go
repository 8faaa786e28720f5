package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestProblemsOfASpreadAreFindings(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		poll := func(ctx context.Context, key string, _ cluster.Term) error {
			switch key {
			case "secret-broken":
				return errors.New("secret refusal")
			case "secret-deaf":
				ctx = s.t.Context()
			}
			<-ctx.Done()
			return nil
		}
		var a, b *cluster.Tasks
		s.Node("a", func(n *cluster.Node) { a = cluster.Spread(n, "poll", poll) })
		unready := cluster.Config{Node: "b", Ready: func() error { return errors.New("loading") }}
		s.Join(unready, func(n *cluster.Node) { b = cluster.Spread(n, "poll", poll) })
		s.must(b.Set([]string{"secret-deaf"}))
		s.Settle()
		s.wantCodes()
		s.must(a.Set([]string{"secret-deaf", "secret-broken", "fine"}))
		s.Node("c", func(n *cluster.Node) {
			n.HandleRaw("poll", func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) { return cluster.Raw{}, nil })
		})
		s.wait(35 * time.Second)
		s.wantCodes("node_unready", "spread_lists_differ", "spread_task_failing", "spread_task_blocked", "spread_named_like_kind")

		state, err := Inspect(s.sender).State(s.t.Context())
		s.must(err)
		state.Complete(0)
		if text := fmt.Sprint(state.Findings); strings.Contains(text, "secret") || !state.Nodes["b"].Unready {
			s.t.Errorf("findings for any viewer: %s; nodes: %+v", text, state.Nodes)
		}
		state.RevealCustomerData()
		s.wantText(fmt.Sprint(state.Findings), "b lists 1 key, and a lists 3 keys", "secret-broken", "secret refusal", "secret-deaf")
		s.wantText(scrape(s.sender), `catga_spread_keys{spread="poll"} 3`, `catga_spread_running{spread="poll",node="a"} 1`,
			`catga_spread_failing{spread="poll"} 1`, `catga_spread_blocked{spread="poll"} 1`, `catga_spread_lists_differ{spread="poll"} 1`)
		s.wantText(s.encodeOwners(), `"keys":3,"running":2,"failing":1,"blocked":1,"lists_differ":true,"nodes":{"a":1,"b":1}`)
	})
}

func (s *scene) encodeOwners() string {
	o, err := Inspect(s.sender).Owners(s.t.Context())
	s.must(err)
	data, err := json.Marshal(o)
	s.must(err)
	return string(data)
}

// The page calls array methods on these lists.
func TestOwnersHaveNoNullLists(t *testing.T) {
	runScene(t, func(s *scene) {
		s.must(s.sender.Lock(s.t.Context(), "order:17", func(context.Context, cluster.Term) error {
			s.wantText(s.encodeOwners(), `"name":"order:17"`, `"candidates":[]`, `"spreads":[]`)
			return nil
		}))
	})
}
