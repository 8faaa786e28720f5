//go:build long

package released_test

import (
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// TestTopicsBesideOldNodes uses topics in a cluster where a node of the first release knows nothing of them. It works
// as before, and so does one that joins later.
func TestTopicsBesideOldNodes(t *testing.T) {
	natstest.Slow(t)
	natstest.Scenario(t)
	t.Parallel()
	old := must(t, first.program)
	srv := natstest.Start(t)
	a := start(t, old, spec{ID: "a", URL: srv.URL()})
	a.await(t, "joined")
	n, err := cluster.New(natstest.Dial(t, srv.URL()), cluster.Config{Cluster: "shop", Node: "n"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := n.Join(bounded(t)); err != nil {
		t.Fatal(err)
	}
	send := func(to cluster.Target, text string) {
		t.Helper()
		if err := n.Send(bounded(t), to, cluster.Raw{Name: "job", Data: []byte(`{"Text":"` + text + `"}`)}); err != nil {
			t.Fatal(err)
		}
	}
	send(cluster.Topic("room"), "in a topic")
	send(cluster.To("a"), "to the old node")
	b := start(t, old, spec{ID: "b", URL: srv.URL()})
	b.await(t, "joined")
	send(cluster.To("b"), "to the next one")
	send(cluster.Topic("room"), "in a topic, too")
	handled(t, []task{{"a", "job", "to the old node"}, {"b", "job", "to the next one"}}, a, b)
	var got []string
	for m, err := range cluster.Follow[cluster.Raw](bounded(t), n, "room", cluster.Since(0)) {
		if err != nil {
			t.Fatal(err)
		}
		if got = append(got, string(m.Body.Data)); len(got) == 2 {
			break
		}
	}
	if got[0] != `{"Text":"in a topic"}` || got[1] != `{"Text":"in a topic, too"}` {
		t.Error(got)
	}
}
