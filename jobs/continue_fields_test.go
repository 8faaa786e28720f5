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

func TestContinueKeepsUnknownFields(t *testing.T) {
	const newer = `{"round":0,"Note":"n","Coupon":"secret","Books":[{"Title":"t","ISBN":1}],"Loans":{"secret":{"Days":1,"Fee":2}}}`
	for name, c := range map[string]struct {
		next    func(shelf) cluster.Message
		want    string
		dropped string // the path in the warning
	}{
		"derived input": {
			next: func(s shelf) cluster.Message {
				s.Books = append(s.Books, struct{ Title string }{"u"})
				s.Loans["secret"].Days++
				return s
			},
			want: `{"Books":[{"ISBN":1,"Title":"t"},{"Title":"u"},{"Title":"u"}],"Coupon":"secret",` +
				`"Loans":{"secret":{"Days":3,"Fee":2}},"Note":"n","Round":2}`,
		},
		"new input": {
			next: func(s shelf) cluster.Message { return &shelf{Round: s.Round} },
			want: `{"Books":null,"Coupon":"secret","Loans":null,"Round":2}`,
		},
		"changed element": {
			next: func(s shelf) cluster.Message {
				s.Books[0].Title = "v"
				s.Loans = nil
				return s
			},
			want:    `{"Books":[{"Title":"v"}],"Coupon":"secret","Loans":null,"Note":"n","Round":2}`,
			dropped: "shelf: Books[].ISBN",
		},
		"encoded input": {
			next: func(shelf) cluster.Message { return cluster.Raw{Name: "shelf", Data: []byte(`{"Round":2}`)} },
			want: `{"Round":2}`,
		},
	} {
		natstest.Bubble(t, func(t *testing.T) {
			logs := &natstest.Transcript{}
			cl := clustertest.New(t)
			n := cl.Join(cluster.Config{Log: logs.WarnLogger()}, func(n *cluster.Node) {
				jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[shelf]) (int, error) {
					if m.Body.Round == 2 {
						return 0, jobs.Sleep(ctx, "rest", day)
					}
					m.Body.Round++
					return 0, jobs.Continue(ctx, c.next(m.Body))
				})
			})
			start(t, n, "x", cluster.Raw{Name: "shelf", Data: []byte(newer)})
			cl.Settle()

			if input, err := jobs.Input[cluster.Raw](t.Context(), n, "x"); err != nil || string(input.Data) != c.want {
				t.Errorf("%s: the input is %s (%v), want %s", name, input.Data, err, c.want)
			}
			if got := logs.Count("does not know"); (got == 1) != (c.dropped != "") || logs.Count(c.dropped) < got || logs.Count("secret") > 0 {
				t.Errorf("%s: got %d warnings, want one only for %q, without any value", name, got, c.dropped)
			}
		})
	}
}
