package dashboard

import (
	"slices"
	"testing"

	"github.com/catga/catga-go/cluster"
)

func TestNodesWithoutMailCountHalf(t *testing.T) {
	for mail, wantAdvice := range map[cluster.MailPolicy]bool{cluster.MailKeep: true, cluster.MailNone: false} {
		members := slices.Repeat([]cluster.Member{{State: cluster.Online, Kinds: []string{"resize"}, Mail: mail}}, 300)
		if got := describeClusterSize(members); (got.Fix != "") != wantAdvice {
			t.Errorf("the check of 300 nodes with the policy %q is %+v, want advice: %v", mail, got, wantAdvice)
		}
	}
}
