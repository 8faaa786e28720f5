package provision

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestOnlyReservationsAboveTheLimitOverbookAnAccount(t *testing.T) {
	tier := func(reserved uint64, limit int64) jetstream.Tier {
		return jetstream.Tier{ReservedStore: reserved, Limits: jetstream.AccountLimits{MaxStore: limit}}
	}
	for name, test := range map[string]struct {
		account jetstream.AccountInfo
		want    bool
	}{
		"unlimited":            {jetstream.AccountInfo{Tier: tier(400, -1)}, false},
		"fully reserved":       {jetstream.AccountInfo{Tier: tier(400, 400)}, false},
		"lowered":              {jetstream.AccountInfo{Tier: tier(400, 399)}, true},
		"replicas not counted": {jetstream.AccountInfo{Tier: tier(100, 299)}, true},
		"fully reserved tier":  {jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{"R3": tier(100, 100)}}, false},
		"lowered tier":         {jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{"R3": tier(100, 99)}}, true},
	} {
		if got := exceedsLimit(test.account, jetstream.StreamConfig{MaxBytes: 100, Replicas: 3}); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
