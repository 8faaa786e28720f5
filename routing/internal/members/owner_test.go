package members

import (
	"fmt"
	"slices"
	"testing"

	"github.com/catga/catga-go/internal/policy/offer"
	"github.com/catga/catga-go/internal/wire"
)

func TestFairHashNeedsEveryCandidate(t *testing.T) {
	const pods, tasks = 9, 900
	assign := func(upgraded int) (owners []string) {
		var all []*Member
		for i := range pods {
			all = append(all, &Member{ID: fmt.Sprint("app-", i)})
			if i < upgraded {
				all[i].Offer = offer.Offer{Level: wire.LevelOwnership, Unready: i%2 == 0}
			}
		}
		for i := range tasks {
			owners = append(owners, Owner(fmt.Sprint("task", i), slices.Values(all)))
		}
		return owners
	}
	if !slices.Equal(assign(0), assign(pods-1)) {
		t.Error("a node of level 0 would disagree about the owners")
	}
	shares := map[string]int{}
	for _, id := range assign(pods) {
		shares[id]++
	}
	for id, share := range shares {
		if share > 1.4*tasks/pods {
			t.Errorf("%s owns %d of %d tasks", id, share, tasks)
		}
	}
}
