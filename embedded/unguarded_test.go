package embedded

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/internal/natstest"
)

// startUnverified starts a server as if the version of nats-server needed a proof.
func startUnverified(ctx context.Context, t *testing.T, cfg Config, prove func(context.Context, string) error) (*Server, error) {
	set := must(cfg.validate())
	set.proveVoteGuard = prove
	s, err := newStarter(set, nil).runPhases(ctx)
	if err == nil {
		t.Cleanup(func() { _ = s.Close() })
	}
	return s, err
}

func failProof(context.Context, string) error { return errors.New("reworded") }

func TestServerWithoutAVoteGuardJoinsOnlyANewCluster(t *testing.T) {
	t.Parallel()
	ctx := within(t, 3*time.Minute)
	cfgs := replaceableConfigs(t, 3)
	log := captureLog(&cfgs[0])
	awaitWarnings := func(want int) {
		natstest.Eventually(t, "the server has warned", func() bool { return strings.Count(log(), "vote guard does not work") == want })
	}

	_, err := startUnverified(within(t, 3*time.Second), t, cfgs[1], failProof)
	wantError(t, err, ErrNotReady, "servers are known to be empty")

	servers := make([]*Server, len(cfgs))
	var starting sync.WaitGroup
	for n, cfg := range cfgs {
		starting.Go(func() { servers[n] = must(startUnverified(ctx, t, cfg, failProof)) })
	}
	starting.Wait()
	awaitWarnings(1)
	fillStream(t, servers[1], "S", 3)
	awaitComplete(t, "S", servers...)

	closeAll(servers[0])
	intact := must(startUnverified(ctx, t, cfgs[0], failProof))
	awaitWarnings(2)

	destroy(intact)
	_, err = startUnverified(ctx, t, cfgs[0], failProof)
	wantError(t, err, ErrFailed, "this program has "+server.VERSION)

	attempts := 0
	replacement := must(startUnverified(ctx, t, cfgs[0], func(_ context.Context, dir string) error {
		if filepath.Dir(dir) != cfgs[0].Dir {
			t.Errorf("the proof runs in %s, want a directory in %s", dir, cfgs[0].Dir)
		}
		attempts++
		if attempts == 1 {
			return context.DeadlineExceeded
		}
		return nil
	}))
	awaitComplete(t, "S", replacement)
	if attempts != 2 {
		t.Errorf("the proof has run %d times, want once more after its timeout", attempts)
	}
}

func TestStandaloneServerNeedsNoVoteGuard(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	cfg := Config{Dir: t.TempDir()}
	log := captureLog(&cfg)
	closeAll(must(startUnverified(t.Context(), t, cfg, failProof)))
	if strings.Contains(log(), "vote guard") {
		t.Errorf("got the warnings %q, want none about the guard", log())
	}
}
