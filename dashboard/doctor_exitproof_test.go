package dashboard

import (
	"strings"
	"testing"
)

func TestAdviceOnExitProofFitsItsCause(t *testing.T) {
	for reason, want := range map[string]string{
		"a proxy, a load balancer or NAT is between this process and NATS":                         "without NAT",
		"the embedded server knows no peer that accepts clients":                                   "CATGA_ADDR",
		"the NATS user has no account, and nats-server hides the closed connections of such users": "accounts {",
	} {
		got := adviseOnExitProof(reason)
		for _, advice := range []string{"without NAT", "CATGA_ADDR", "accounts {"} {
			if strings.Contains(got, advice) != (advice == want) {
				t.Errorf("adviseOnExitProof(%q) = %q, want only the advice with %q", reason, got, want)
			}
		}
	}
}
