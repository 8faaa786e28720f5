package jobs_test

import (
	"context"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

type shelf struct {
	Round int    `json:",omitempty"`
	Note  string `json:",omitempty"`
	Books []struct{ Title string }
	Loans map[string]*struct{ Days int }
}

func (shelf) Kind() string { return "shelf" }

func TestContinueNamesTheFieldsThatItDrops(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const newer = `{"round":0,"Note":"n","Coupon":"secret","Books":[{"Title":"t","ISBN":1}],"Loans":{"secret":{"Days":1,"Fee":2}}}`
		logs := &natstest.Transcript{}
		n := clustertest.New(t).Join(cluster.Config{Log: logs.WarnLogger()}, func(n *cluster.Node) {
			jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[shelf]) (int, error) {
				var next cluster.Message = shelf{Round: m.Body.Round + 1}
				switch {
				case m.Body.Round == 2:
					return 0, nil
				case m.ID == "later round" && m.Body.Round == 0:
					next = cluster.Raw{Name: "shelf", Data: []byte(`{"Round":1,"Gift":true}`)}
				}
				return 0, jobs.Continue(ctx, next)
			})
		})
		for _, id := range []string{"first", "second", "later round"} {
			start(t, n, id, cluster.Raw{Name: "shelf", Data: []byte(newer)})
			_, err := jobs.Result[int](t.Context(), n, id)
			wantError(t, err, nil)
		}

		for text, want := range map[string]int{
			"jobs.Continue drops": 4, "shelf: Coupon": 1, "Books[].ISBN": 1, "Loans[].Fee": 1, "Gift": 1, "secret": 0,
		} {
			if got := logs.Count(text); got != want {
				t.Errorf("%d warnings contain %q, want %d", got, text, want)
			}
		}
	})
}
