package admin

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/failover"
	"github.com/catga/catga-go/internal/natstest"
)

var (
	clusters        = flag.Int("clusters", 1, "how many clusters lose their quorum in each case of TestLostQuorumKeepsData")
	electionTimeout = flag.Duration("election-timeout", 0, "their election timeout, if that test runs alone")
)

// Each stream holds an election of its own, which an empty server could win.
const streamsAtStake = 8

// Two of three servers lose their disks while the third keeps running. The outcome depends on a race, so repeat it:
//
//	go test ./embedded/admin -run LostQuorumKeepsData/empty -long -clusters 200 -parallel 8 -election-timeout 1s -timeout 1h
func TestLostQuorumKeepsData(t *testing.T) {
	natstest.Slow(t)
	if *electionTimeout > 0 {
		if err := failover.SetElectionTimeout(*electionTimeout); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]quorumRecovery{
		"empty servers":            {replacements: []string{"m2", "m3"}},
		"forced with new names":    {replacements: []string{"m4", "m5"}, removed: []string{"m2", "m3"}},
		"forced with one old name": {replacements: []string{"m2", "m4"}, removed: []string{"m3"}},
		"forced without a leader":  {replacements: []string{"m2", "m4"}, removed: []string{"m3"}, awaitsStepDown: true},
	} {
		for range *clusters {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				recoverQuorum(t, c)
			})
		}
	}

	if runtime.GOOS == "windows" { // It cannot pause a process.
		return
	}
	for range *clusters {
		t.Run("paused survivor", func(t *testing.T) {
			t.Parallel()
			recoverWithPausedSurvivor(t)
		})
	}
}

// quorumRecovery is a way to replace m2 and m3.
type quorumRecovery struct {
	replacements   []string
	removed        []string
	awaitsStepDown bool // Otherwise, the survivor may still lead the metadata.
}

func recoverQuorum(t *testing.T, c quorumRecovery) {
	cfgs, servers := startCluster(t)
	survivor := servers[0]
	appendToStreams(t, survivor, 1)
	ctx := within(t, 3*time.Minute)
	if err := Remove(ctx, survivor); err != nil { // Without names, it waits until all replicas are complete.
		t.Fatal(err)
	}
	errs := make([]error, len(servers))
	var both sync.WaitGroup
	for i := 1; i < len(servers); i++ {
		both.Go(func() { errs[i] = errors.Join(servers[i].Close(), os.RemoveAll(cfgs[i].Dir)) })
	}
	both.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	time.Sleep(12 * time.Second) // A leader without a quorum steps down after 10 s at the earliest.
	if c.awaitsStepDown {
		natstest.Eventually(t, "the cluster has no leader", func() bool {
			peers, err := Peers(ctx, survivor)
			return err == nil && !slices.ContainsFunc(peers, func(p Peer) bool { return p.Leader })
		})
	}

	for i := 1; i < len(servers); i++ {
		cfgs[i].Name = c.replacements[i-1]
		cfgs[i].SyncEvery = time.Minute // Its votes are faster than those of the survivor.
		both.Go(func() {
			if servers[i], errs[i] = embedded.Start(ctx, cfgs[i]); errs[i] == nil {
				t.Cleanup(func() { _ = servers[i].Close() })
			}
		})
	}
	if len(c.removed) > 0 {
		time.Sleep(5 * time.Second) // The replacements connect, and try to elect a leader.
		errs[0] = ForceQuorum(ctx, survivor, c.removed...)
	}
	both.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	appendToStreams(t, survivor, 2)
}

// appendToStreams stores a message in each stream, which must get a certain sequence number. The first creates the streams.
func appendToStreams(t *testing.T, s *embedded.Server, seq uint64) {
	t.Helper()
	js, ctx := jetStream(t, s.Conn()), within(t, 2*time.Minute)
	publish := func(name string) (*jetstream.PubAck, error) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		if seq == 1 {
			if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: 3}); err != nil {
				return nil, err
			}
		}
		return js.Publish(ctx, name, nil, jetstream.WithMsgID(fmt.Sprint(seq)))
	}
	for n := range streamsAtStake {
		name := fmt.Sprint("S", n)
		ack, err := publish(name)
		for ; err != nil && ctx.Err() == nil; ack, err = publish(name) {
			time.Sleep(retryDelay) // The stream may have no leader yet.
		}
		if err != nil {
			t.Fatalf("stream %s accepts no message: %v", name, err)
		}
		if ack.Sequence != seq {
			natstest.Violationf(t, "stream %s has lost data: message %d has the sequence number %d", name, seq, ack.Sequence)
		}
	}
}
