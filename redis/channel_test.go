package redis

import (
	"testing"

	"github.com/catga/catga-go/cluster"
)

func TestPayloadsAreStoredForTargetsThatRequireIt(t *testing.T) {
	for _, to := range []cluster.Target{cluster.Key("k"), cluster.Lane("l"), cluster.Topic("t"), cluster.Subscribers()} {
		if len(forwardOptions(to)) != 0 {
			t.Errorf("a payload for %v is sent at most once, which that target refuses", to)
		}
	}
	if len(forwardOptions(cluster.Any())) == 0 {
		t.Error("a payload for Any is stored")
	}
}
