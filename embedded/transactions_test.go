package embedded

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/state"
)

func openCounters(t *testing.T, s *Server) *state.Store[int] {
	t.Helper()
	node := must(cluster.New(s.Conn(), cluster.Config{Cluster: string(shop)}))
	t.Cleanup(func() { _ = node.Close() })
	return must(state.Open[int](within(t, time.Minute), node, "counters"))
}

// countTogether increments counters that must always be equal.
func countTogether(t *testing.T, counters *state.Store[int]) error {
	keys := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
	_, err := counters.UpdateMany(t.Context(), keys, func(values map[string]int) error {
		want := values["a"]
		for _, key := range keys {
			if values[key] != want {
				natstest.Violationf(t, "the counter %s is %d, want %d like the first", key, values[key], want)
			}
			values[key]++
		}
		return nil
	})
	return err
}

func TestTransactionsAndTTLsSurviveGrowthRestoreAndNewKeys(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := growingConfigs(t, "first")
	readExpiry := func(s *Server) time.Time {
		return must(statestores.Get(within(t, time.Minute), s.Conn(), string(shop), "counters", "session")).Expires
	}

	s := start(t, Config{Dir: cfgs[0].Dir, EncryptionKey: "first"})
	counters := openCounters(t, s)
	must(counters.Update(t.Context(), "session", func(*int) error { return nil }, state.TTL(time.Hour)))
	must(0, countTogether(t, counters))
	expiry := readExpiry(s)
	must(0, s.Close())

	check := func(after string, s *Server) {
		must(0, countTogether(t, openCounters(t, s)))
		if got := readExpiry(s); got.IsZero() || !got.Equal(expiry) {
			t.Errorf("after %s, the session expires at %v, want %v", after, got, expiry)
		}
	}

	grown := startAll(t, cfgs)
	check("the growth", grown[0])

	counters = openCounters(t, grown[1])
	js := jetStream(t, grown[1].Conn())
	padding := make([]byte, 300_000) // It spreads the changes during the backup over several pages.
	loading, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	load.Go(func() {
		for n := 0; natsio.Sleep(loading, time.Millisecond); n++ {
			_, _ = js.Publish(loading, shop.StateBucket("counters").KeySubject(fmt.Sprint("padding.", n%8)), padding)
			_ = countTogether(t, counters) // Either outcome leaves the counters equal.
		}
	})
	cfg := Config{Dir: t.TempDir(), EncryptionKey: "second", RestoreFrom: backUp(t, grown[2].Conn(), t.TempDir(), "backup")}
	stop()
	load.Wait()

	s = start(t, cfg)
	check("the restore", s)
	must(0, s.Close())

	check("the rotation", start(t, Config{Dir: cfg.Dir, EncryptionKey: "third", OldEncryptionKey: "second"}))
}

func TestServerAnnouncesWhetherItCompletesBatches(t *testing.T) {
	natstest.Scenario(t)
	cfg := Config{Dir: t.TempDir(), Addr: natstest.Addrs(t, 1)[0]}
	s := start(t, cfg)
	nc := natstest.Dial(t, s.ClientURL())
	isAnnounced := func() bool { return access.DescribeServer(t.Context(), nc)[wire.MetadataCompletesBatches] != "" }
	natstest.Eventually(t, "a server that syncs every write announces it", isAnnounced)

	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	cfg.SyncEvery = time.Second
	s = start(t, cfg)
	natstest.Eventually(t, "the client has reconnected", func() bool { return nc.ConnectedServerId() == s.Conn().ConnectedServerId() })
	if isAnnounced() {
		t.Error("got the announcement after a restart with SyncEvery, want none")
	}
}
