package dashboard

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/state"
)

func TestOnlyValuesWithoutReplicasAreExposedToPowerFailures(t *testing.T) {
	shop := wire.Cluster("shop")
	streams := []capacity.ReplicaSet{
		{Name: "work", NATSName: shop.Stream(wire.Work), Wanted: 1},
		{Name: "jobs", NATSName: shop.Stream(wire.Jobs), Wanted: 1},
		{Name: "state.carts", NATSName: shop.StateBucket("carts").Stream(), Wanted: 3},
		{Name: "state.users", NATSName: shop.StateBucket("users").Stream(), Wanted: 1},
	}
	for want, metadata := range map[string]map[string]string{
		" in state.users.":          nil,
		" in jobs and state.users.": {wire.MetadataSyncInterval: "1s"},
	} {
		if hints := hintAtPowerFailures(streams, metadata); len(hints) != 1 || !strings.HasSuffix(hints[0].Found, want) {
			t.Errorf("hintAtPowerFailures(%v) = %+v, want one hint that ends with %q", metadata, hints, want)
		}
	}
}

func TestDoctorMentionsPowerFailuresWhereTheyDestroyValues(t *testing.T) {
	natstest.Scenario(t)
	embed := func(syncEvery time.Duration) *nats.Conn {
		srv, err := embedded.Start(t.Context(), embedded.Config{Dir: t.TempDir(), SyncEvery: syncEvery})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = srv.Close() })
		return srv.Conn()
	}

	for wantFix, nc := range map[string]*nats.Conn{
		"catga serve":      natstest.Dial(t, natstest.Start(t).URL()),
		"CATGA_SYNC_EVERY": embed(time.Second),
		"":                 embed(0),
	} {
		n, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		if err := n.Join(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := state.Open[int](t.Context(), n, "carts"); err != nil {
			t.Fatal(err)
		}

		natstest.Eventually(t, "the doctor suggests "+wantFix, func() bool {
			report, err := Inspect(n).Doctor(t.Context())
			if err != nil {
				return false
			}

			at := slices.IndexFunc(report.Checks, func(c Check) bool { return c.Name == "Power failures" })
			if at < 0 {
				return wantFix == ""
			}
			return wantFix != "" && report.Checks[at].Level == "ok" && strings.Contains(report.Checks[at].Fix, wantFix)
		})
	}
}
