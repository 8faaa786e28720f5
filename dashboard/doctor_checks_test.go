package dashboard

import (
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestDoctorSaysHowToProveAnExit(t *testing.T) {
	t.Parallel()
	n, err := cluster.New(natstest.Dial(t, natstest.Start(t).URL()), cluster.Config{Cluster: "shop", Node: "orders-1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	isHint := func(c Check) bool {
		return c.Level == "ok" && strings.Contains(c.Found, "exit of orders-1") && strings.Contains(c.Fix, "accounts {")
	}
	natstest.Eventually(t, "the doctor names the node", func() bool {
		report, err := Inspect(n).Doctor(t.Context())
		return err == nil && slices.ContainsFunc(report.Checks, isHint)
	})
}
