package embedded

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestLostStoreIsRefusedUntilTheLossIsAccepted(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	cfg := Config{Dir: t.TempDir()}
	log := captureLog(&cfg)
	for range 2 { // The code of the first loss does not accept the second.
		s := start(t, cfg)
		fillStream(t, s, "S", 1)
		closeAll(s)
		must(0, os.RemoveAll(storeOf(cfg)))
		_, err := Start(t.Context(), cfg)
		wantError(t, err, ErrDamaged, "is gone")
		_, again := Start(t.Context(), cfg)
		wantError(t, again, ErrDamaged, findLossCode(err))
		cfg.AcceptLoss = findLossCode(err)
	}
	if !strings.Contains(log(), "the store is gone") {
		t.Errorf("the loss was not logged:\n%s", log())
	}
	cfg.AcceptLoss, cfg.RestoreFrom = "", t.TempDir()
	backUp(t, seedWithLineage(t).Conn(), cfg.RestoreFrom, "backup")
	if n := messages(t, start(t, cfg).Conn()); n != seededMessages {
		t.Errorf("%d messages were restored", n)
	}
}

func TestLostStoreIsRefilledOnlyByAPeerWithStreams(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := configs(t, 3)
	log := captureLog(&cfgs[0])
	servers := startAll(t, cfgs)
	fillStream(t, servers[1], "S", 3)
	awaitComplete(t, "S", servers...)
	closeAll(servers[0])
	must(0, os.RemoveAll(storeOf(cfgs[0])))
	servers[0] = startAll(t, cfgs[:1])[0]
	awaitComplete(t, "S", servers...)
	if !strings.Contains(log(), "copying the data from the other servers") {
		t.Errorf("the loss was not logged:\n%s", log())
	}

	closeAll(servers...)
	for n := range cfgs {
		must(0, os.RemoveAll(storeOf(cfgs[n])))
		cfgs[n].Cluster.Grow = true
	}
	wantError(t, startAllInVain(t, cfgs, 1), ErrDamaged, "no other server has streams")
	for n := range cfgs {
		_, err := Start(within(t, 2*time.Second), cfgs[n])
		wantError(t, err, ErrDamaged, "is gone")
		cfgs[n].AcceptLoss = findLossCode(err)
	}
	replicated(t, startAll(t, cfgs)[0].Conn())
}
