package cluster

import (
	"testing"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing"
)

// The view can change between the router's choice of candidates and the call of the PickFunc.
func TestPickFuncGetsEveryCandidateOfTheRouter(t *testing.T) {
	n, err := New(natstest.Memory(t).Dial(t), Config{Cluster: "test"})
	if err != nil {
		t.Fatal(err)
	}
	before := n.view.Load()
	n.applyView(kvregistry.View{Members: []kvregistry.Member{{ID: "joined", Endpoint: "here", State: Online}}}, nil)
	n.view.Store(before) // This is the state while the router wakes the waiting calls.
	var got []Member
	pick := n.adaptPickFunc(func(_ string, candidates []Member) string {
		got = candidates
		return ""
	}).(routing.PickFunc)
	pick("k", []routing.Member{{ID: "joined"}, {ID: "left"}})
	if len(got) != 2 || got[0].Endpoint != "here" || got[1].ID != "left" {
		t.Errorf("the candidates are %+v", got)
	}
}
