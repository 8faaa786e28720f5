package peering

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func TestReplicasFollowTheVoters(t *testing.T) {
	c := server.StreamConfig{Replicas: 3, Metadata: map[string]string{"owner": "shop"}}
	for _, voters := range []int{5, 2, 2, 4} {
		if c = FitConfig(c, voters); c.Replicas != min(voters, 3) {
			t.Errorf("%d replicas on %d servers", c.Replicas, voters)
		}
	}
	if len(c.Metadata) != 1 {
		t.Errorf("metadata %v", c.Metadata)
	}
	if got := FitConfig(c, 1).Replicas; got != 3 {
		t.Errorf("a lone server changes the replicas to %d", got)
	}
	c = FitConfig(c, 2)
	c.Replicas = 1
	if got := FitConfig(c, 3).Replicas; got != 1 {
		t.Errorf("an operator's choice of 1 replica has become %d", got)
	}
}
