package kvregistry_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/catga/catga-go/kvregistry"
)

func viewOfPods(n int) (v kvregistry.View) {
	for i := range n {
		v.Members = append(v.Members, kvregistry.Member{ID: fmt.Sprint("app-", i), State: kvregistry.Online})
	}
	return v
}

func TestOwnerIsFairAndMovesFewKeys(t *testing.T) {
	const perPod = 2000
	for _, pods := range []int{2, 5, 9} {
		before, after, shares := viewOfPods(pods-1), viewOfPods(pods), map[string]int{}
		for i := range perPod * pods {
			key := fmt.Sprint("k", i)
			was, _ := before.Owner("", key)
			is, _ := after.Owner("", key)
			if is.ID != was.ID && is.ID != after.Members[pods-1].ID {
				t.Fatalf("%s has moved from %s to %s, which is not new", key, was.ID, is.ID)
			}
			shares[is.ID]++
		}
		for id, share := range shares {
			if share > perPod*1.1 {
				t.Errorf("%s of %d pods owns %d keys, want about %d", id, pods, share, perPod)
			}
		}
	}
}

func TestOwnerRanksCandidates(t *testing.T) {
	group := []string{"scrape"}
	v := kvregistry.View{Members: []kvregistry.Member{
		{ID: "a", State: kvregistry.Online, Spreads: group},
		{ID: "b", State: kvregistry.Online, Spreads: group, Unready: true},
		{ID: "c", State: kvregistry.Online, Kinds: group},
		{ID: "d", State: kvregistry.Online, Kinds: group, Unready: true},
		{ID: "e", State: kvregistry.Leaving, Spreads: group},
		{ID: "f", State: kvregistry.Online},
	}}
	if allocs := testing.AllocsPerRun(100, func() { v.Owner("scrape", "key") }); allocs != 0 {
		t.Errorf("Owner allocates %v times", allocs)
	}
	for _, want := range []string{"a", "b", "c", "d", ""} {
		for i := range 50 {
			if m, ok := v.Owner("scrape", fmt.Sprint(i)); m.ID != want || ok != (want != "") {
				t.Fatalf("the owner is %q, %v; want %q", m.ID, ok, want)
			}
		}
		v.Members = v.Members[1:]
	}
}

func TestOwnersContinueWhereOwnerWouldGo(t *testing.T) {
	v := viewOfPods(9)
	v.Members[0].Unready, v.Members[4].Unready, v.Members[5].State = true, true, kvregistry.Leaving
	for i := range 500 {
		key, rest := fmt.Sprint("key-", i), kvregistry.View{Members: slices.Clone(v.Members)}
		for got := range v.Owners("", key) {
			if want, _ := rest.Owner("", key); got.ID != want.ID {
				t.Fatalf("the next owner of %s is %s, want %s", key, got.ID, want.ID)
			}
			rest.Members = slices.DeleteFunc(rest.Members, func(m kvregistry.Member) bool { return m.ID == got.ID })
		}
		if len(rest.Members) != 1 || rest.Members[0].State != kvregistry.Leaving {
			t.Fatalf("the owners of %s omit %v", key, rest.Members)
		}
	}
}

func ExampleView_Owners() {
	var view kvregistry.View // In a service, this is node.View().
	for i, zone := range []string{"east", "east", "west", "west"} {
		view.Members = append(view.Members, kvregistry.Member{
			ID: fmt.Sprint("cache-", i), State: kvregistry.Online, Metadata: map[string]string{"zone": zone},
		})
	}
	replicas := map[string]string{} // one in each zone
	for m := range view.Owners("", "user:17") {
		if zone := m.Metadata["zone"]; replicas[zone] == "" {
			replicas[zone] = m.ID
		}
	}
	fmt.Println(replicas)
	// Output: map[east:cache-0 west:cache-3]
}
