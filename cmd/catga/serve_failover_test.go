package main

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

func TestServeRefusesElectionTimeoutOutOfRange(t *testing.T) {
	s := &shop{}
	for _, timeout := range []string{"-1s", "1ms", "1m"} {
		s.want(t, 2, `--election-timeout: .*use 500ms to 4s`, "serve", "--dir=", "--election-timeout="+timeout)
	}
}

// The servers are processes, because the election timeout is process-wide and the leader must be killed.
func TestServeFailsOverQuickly(t *testing.T) {
	natstest.Scenario(t)
	peers := natstest.Addrs(t, 3)
	processes, outputs := map[string]*exec.Cmd{}, map[string]*background{}
	for i, name := range []string{"m1", "m2", "m3"} {
		c := natstest.Command(t.Context(), "serve", "--name", name, "--addr", "127.0.0.1:0", "--dir", t.TempDir(),
			"--peer-addr", peers[i], "--peers", strings.Join(peers, ","), "--election-timeout", "500ms")
		processes[name], outputs[name] = c, &background{}
		c.Stdout = outputs[name]
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Wait() }) // The test's context kills it.
	}
	var urls []string
	for _, output := range outputs {
		urls = append(urls, output.until(t, ready))
	}
	js, err := jetstream.New(natstest.Dial(t, strings.Join(urls, ",")))
	if err != nil {
		t.Fatal(err)
	}
	var leader string
	natstest.Eventually(t, "the stream has a leader", func() bool {
		stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 3})
		if err == nil {
			leader = stream.CachedInfo().Cluster.Leader
		}
		return leader != ""
	})
	isWritable := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		_, err := js.Publish(ctx, "S", nil, jetstream.WithRetryAttempts(0))
		return err == nil
	}
	natstest.Eventually(t, "the stream accepts a write", isWritable)

	killed := time.Now()
	if err := processes[leader].Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = processes[leader].Wait()
	natstest.Eventually(t, "the stream accepts writes again", isWritable)
	// By default, no follower starts an election within 4 s of the last write.
	if stall := time.Since(killed); stall > 3500*time.Millisecond {
		natstest.Latef(t, "writes stalled for %v", stall)
	}
}
