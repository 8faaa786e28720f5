package kvregistry

import (
	"fmt"
	"slices"
	"testing"

	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// The records of nodes that have left stay for days, and must not use up the probes.
func TestTwoRenewalsProbeSixLiveMembers(t *testing.T) {
	var all []wire.Member
	for i := range 70 {
		r := wire.Record{ID: fmt.Sprint(i), Token: fmt.Sprint(i), State: wire.Left}
		if i%10 == 0 {
			r.State = wire.Alive
		}
		all = append(all, wire.Member{Record: r})
	}
	for start := range uint32(100) {
		p := peerRotation{start}
		got := slices.Concat(p.chooseNext(all, "0", 3), p.chooseNext(all, "0", 3))
		slices.Sort(got)
		if fmt.Sprint(got) != "[10 20 30 40 50 60]" {
			t.Fatalf("from position %d, the renewals probe %v", start, got)
		}
	}
}
