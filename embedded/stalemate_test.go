package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// repairLimit allows for servers that complete their copies and restart, possibly one after another.
const repairLimit = 3 * time.Minute

const (
	accountsStream = "KV_catga-state_shop_accounts"
	accountCount   = 12
	openingBalance = 1000
)

type account struct {
	Balance int
	Padding string
}

// blockedElection is a cluster whose state store cannot elect a leader. The former leader and the laggard are stopped.
type blockedElection struct {
	leader, laggard Config
	follower        *Server
	node            *cluster.Node // on the follower
	accounts        *state.Store[account]
}

func openAccounts(t *testing.T, s *Server) (*cluster.Node, *state.Store[account]) {
	t.Helper()
	node := must(cluster.New(s.Conn(), cluster.Config{Cluster: "shop", MaxBytes: 64 << 20, Log: slog.New(slog.DiscardHandler)}))
	must(0, node.Join(within(t, time.Minute)))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = node.Leave(ctx) // Its server may have stopped.
	})
	return node, must(state.Open[account](within(t, time.Minute), node, "accounts"))
}

// blockElection leaves the files of a catch-up that the leader's failure has interrupted: the laggard has a snapshot and the
// longest log, and none of the messages in the snapshot.
func blockElection(t *testing.T, cfgs []Config) (b blockedElection) {
	t.Helper()
	b.leader = cfgs[0]
	b.laggard = cfgs[1]
	servers := startAll(t, cfgs)
	b.follower = servers[2]
	b.node, b.accounts = openAccounts(t, b.follower)

	for _, balance := range []int{1, openingBalance} {
		for n := range accountCount {
			natstest.Eventually(t, "the balance is stored", func() bool {
				_, err := b.accounts.Update(within(t, 5*time.Second), fmt.Sprint(n), func(a *account) error {
					*a = account{Balance: balance, Padding: strings.Repeat("x", 400_000)} // The values fill several blocks.
					return nil
				})
				return err == nil
			})
		}
	}
	stored := localStream(b.follower, accountsStream).State.LastSeq
	natstest.Eventually(t, "the laggard is current", func() bool { return localStream(servers[1], accountsStream).State.LastSeq >= stored })
	closeAll(servers[1]) // It takes a snapshot.
	servers[1] = startAll(t, cfgs[1:2])[0]

	rejoin := isolate(t, b.follower)
	js := jetStream(t, servers[0].Conn())
	for range 2 { // The second write tells the laggard that the first one is committed.
		natstest.Eventually(t, "a write has missed the follower", func() bool {
			_, err := js.Publish(within(t, time.Second), "$KV.catga-state_shop_accounts.last", []byte(`{"Balance":7}`))
			return err == nil
		})
	}
	crash(t, servers[1], b.laggard)
	closeAll(servers[0])
	rejoin()

	removeSeal(b.laggard)
	must(0, os.RemoveAll(streamFile(b.laggard, accountsStream, "msgs")))
	return b
}

// depositUntil makes deposits, and fails the test if a client ever sees an incomplete copy.
func (b blockedElection) depositUntil(ctx context.Context, t *testing.T) {
	for n := 0; ctx.Err() == nil; n++ {
		attempt, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		_, _ = b.accounts.Update(attempt, fmt.Sprint(n%accountCount), func(a *account) error { // It fails without a leader.
			if a.Balance < openingBalance {
				t.Errorf("Update has read the balance %d, want at least %d", a.Balance, openingBalance)
			}
			*a = account{Balance: a.Balance + 1}
			return nil
		})
		<-attempt.Done()
		cancel()
	}
}

func (b blockedElection) wantBalance(t *testing.T, key string, least int) {
	t.Helper()
	natstest.Eventually(t, "the store answers", func() bool {
		a, err := b.accounts.Get(within(t, 2*time.Second), key)
		isAnswered := err == nil || errors.Is(err, state.ErrNotFound)
		if isAnswered && a.Balance < least {
			natstest.Violationf(t, "Get(%q) = %d, %v, want at least %d", key, a.Balance, err, least)
		}
		return isAnswered
	})
}

// wantDiagnosis runs the laggard as if it had never restarted, and asks the doctor.
func (b blockedElection) wantDiagnosis(t *testing.T) {
	t.Helper()
	dir := must(datadir.Open(b.laggard.Dir))
	defer dir.Close()
	laggard := must(instance.Launch(t.Context(), must(b.laggard.validate()).describeServer().Named(b.laggard.Name), dir))
	defer func() { must(0, <-laggard.BeginStop()) }() // Stop would give up, because the replica sleeps between its attempts.

	var checks []dashboard.Check
	natstest.Eventually(t, "the doctor names the stream, the laggard and the repair", func() bool {
		inspector := dashboard.Inspect(b.node)
		report, err := inspector.Doctor(within(t, 20*time.Second))
		if err != nil {
			return false
		}
		checks = report.Checks
		return slices.ContainsFunc(checks, func(c dashboard.Check) bool {
			return c.Code == "stream_unavailable" && c.Level == "bad" && strings.Contains(c.Fix, "a-stream-has-no-leader") &&
				strings.Contains(c.Found, accountsStream+" has no leader, and its copy is behind on "+b.laggard.Name+".")
		})
	})
	if slices.ContainsFunc(checks, func(c dashboard.Check) bool { return strings.Contains(c.Found, "all up to date") }) {
		t.Errorf("Doctor() = %+v, want no claim that all replicas are up to date", checks)
	}
}

// This test follows the steps in docs/backups.md#a-stream-has-no-leader, while a client keeps reading and writing.
func TestLaggardCopiesItsMessagesFromAFollower(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	const replacedEarly = "synced, and the leader is replaced early"
	for name, adjust := range map[string]func(*Config){
		replacedEarly: func(cfg *Config) { cfg.SyncEvery = 0 },
		"lazy, and encrypted with different keys": func(cfg *Config) { cfg.EncryptionKey = "key of " + cfg.Name },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfgs := replaceableConfigs(t, 3)
			for n := range cfgs {
				adjust(&cfgs[n])
			}
			b := blockElection(t, cfgs)
			must(0, os.RemoveAll(b.leader.Dir))
			b.wantDiagnosis(t)

			ctx, stopDeposits := context.WithCancel(t.Context())
			var depositing sync.WaitGroup
			defer depositing.Wait()
			defer stopDeposits()
			depositing.Go(func() { b.depositUntil(ctx, t) })

			log := captureLog(&b.laggard)
			early := []Config{b.laggard}
			late := []Config{b.leader}
			if name == replacedEarly {
				early = append(early, late...)
				late = nil
			}
			servers := startAllWithin(t, repairLimit, early)
			if !strings.Contains(log(), "copying its messages from another replica") {
				t.Errorf("the laggard has logged:\n%s\nwant it to copy its messages", log())
			}
			for n := range accountCount {
				b.wantBalance(t, fmt.Sprint(n), openingBalance)
			}
			b.wantBalance(t, "last", 7)

			servers = append(servers, startAllWithin(t, repairLimit, late)...)
			for _, s := range append(servers, b.follower) {
				natstest.Eventually(t, "the replica has every key", func() bool { return countLocal(s, accountsStream) == accountCount+1 })
			}
			if kept := filestore.Glob(b.laggard.Dir, filestore.AsideDir); len(kept) > 0 {
				t.Errorf("the completed copy was set aside:\n%s", log())
			}
		})
	}
}

// Two replicas lack the messages, so only the absent server can say whether they still exist.
func TestMessagesThatAnAbsentServerMayHaveAreSkippedOnlyWithAcceptLoss(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := stopFilledCluster(t)
	survivors := cfgs[:2]
	for _, cfg := range survivors {
		removeSeal(cfg)
		must(0, os.RemoveAll(streamFile(cfg, "S", "msgs")))
	}

	survivors[0].AcceptLoss = "loss-0123456789"
	logs := []func() string{captureLog(&survivors[0]), captureLog(&survivors[1])}
	aborts := []func(){beginStart(t, survivors[0]), beginStart(t, survivors[1])}
	code := regexp.MustCompile(`CATGA_ACCEPT_LOSS=(loss-\w+)`)
	for _, log := range logs {
		for waiting := within(t, 2*time.Minute); !code.MatchString(log()); {
			if !natsio.Sleep(waiting, 100*time.Millisecond) {
				t.Fatalf("the server has logged:\n%s\nwant a code for AcceptLoss", log())
			}
		}
	}
	for _, abort := range aborts {
		abort()
	}
	for _, cfg := range survivors {
		natstest.Eventually(t, "the server has released its directory", func() bool {
			dir, err := datadir.Open(cfg.Dir)
			return err == nil && dir.Close() == nil
		})
	}

	survivors[0].AcceptLoss = code.FindStringSubmatch(logs[0]())[1]
	js := jetStream(t, startAllWithin(t, repairLimit, survivors)[0].Conn())
	natstest.Eventually(t, "the stream continues", func() bool {
		ack, err := js.Publish(within(t, time.Second), "S", nil, jetstream.WithMsgID("next"))
		return err == nil && ack.Sequence == storedMessages+1
	})
	if text := logs[0]() + logs[1](); !strings.Contains(text, "data_at_risk=true") {
		t.Errorf("the servers have logged:\n%s\nwant a warning about the loss", text)
	}
}

// A copy that has forgotten its writes must not make another server give up a damaged one.
func TestScoutDoesNotVouchForACopyThatIsBeingRefilled(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := stopFilledCluster(t)
	must(0, flipBit(streamFile(cfgs[0], "S", "msgs/1.blk")))
	for _, cfg := range cfgs[1:] { // Damage keeps the other servers in the role of a scout.
		must(0, flipBit(streamFile(cfg, "T", "msgs/1.blk")))
	}
	must(0, os.WriteFile(cfgs[1].Dir+"/catga.refilling", []byte(`{"intact":[]}`), 0o600))

	errs := make([]error, len(cfgs))
	var starting sync.WaitGroup
	for n := range cfgs {
		starting.Go(func() { errs[n] = startUntilLogged(t, cfgs[n], "JetStream is not ready") })
	}
	starting.Wait()
	wantError(t, errs[0], ErrDamaged, "stream $G > S")
	if kept := filestore.Glob(cfgs[0].Dir, filestore.AsideDir); len(kept) > 0 {
		t.Errorf("the server has set %v aside, want it to keep its copy", kept)
	}
}
