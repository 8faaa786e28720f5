package main

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// syncCalls includes the rename that follows each O_SYNC write of nats-server, because strace cannot select those writes.
const syncCalls = "fsync,fdatasync,/^rename"

func TestCopiesOutlastStalls(t *testing.T) {
	natstest.Slow(t)
	for _, copies := range []int{3, 10} {
		t.Run(fmt.Sprint(copies), func(t *testing.T) {
			t.Parallel()
			f := startFleet(t)
			f.start(4, copies)
			f.awaitMembers()

			f.expectSameTerm("a pause of 3 s", func() { f.pause(3*time.Second, 1, 2, 3) })
			f.expectSameTerm("a freeze of 8 s", func() { f.pause(8*time.Second, 1, 2, 3) })
			f.expectSameTerm("a stall of the leader's disk", func() { f.stallDisk(int(f.leader.Load()), 6*time.Second) })
			f.expectSameTerm("a hung disk of another server", func() { f.stallDisk(f.chooseBucketLeader(), 15*time.Second) })
			f.expectSameTerm("a restart of another server", func() {
				n := f.chooseBucketLeader()
				f.stop(n, n)
				f.start(n, n)
			})

			terms := f.terms.Load()
			f.pause(16*time.Second, 2, 3)
			f.await("a term begins after a lost quorum", func() bool { return f.terms.Load() > terms })
			f.awaitMembers()
		})
	}
}

func TestCopiesStartOnSlowDisks(t *testing.T) {
	natstest.Slow(t)
	// With -D, the copy remains the child of this process, and strace exits with it.
	strace := append([]string{must(exec.LookPath("strace")), "-D", "--seccomp-bpf"}, delayCalls(syncCalls, 120*time.Millisecond)...)
	f := startFleet(t, strace...)
	f.start(4, 10)
	f.awaitMembers()
}

// expectSameTerm checks that the leader keeps its term through a trouble, and that all copies are online afterwards.
func (f *fleet) expectSameTerm(what string, trouble func()) {
	f.t.Helper()
	before := f.terms.Load()
	f.t.Log("begins:", what)
	trouble()
	time.Sleep(8 * time.Second) // A lease that the trouble has interrupted is over by now.

	f.awaitMembers()
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	if err := f.observer.Lock(ctx, "free", func(context.Context, cluster.Term) error { return nil }); err != nil {
		f.t.Errorf("after %s: Lock() = %v, want nil", what, err)
	}
	if got := f.terms.Load() - before; got != 0 {
		f.t.Errorf("%s has caused %d new terms, want none", what, got)
	}
}

func (f *fleet) pause(d time.Duration, copies ...int) {
	for _, n := range copies {
		f.copies[n].Pause()
	}
	time.Sleep(d) // This is the trouble.
	for _, n := range copies {
		f.copies[n].Resume()
	}
}

func (f *fleet) stallDisk(n int, d time.Duration) {
	args := append(delayCalls(syncCalls+",pwrite64", d), "-p", strconv.Itoa(f.copies[n].PID()))
	strace := natstest.Spawn(f.t, exec.Command("strace", args...))
	time.Sleep(d) // This is the trouble.
	if strace.Exited() {
		f.t.Fatalf("strace has exited early: %v", strace.Wait())
	}
	strace.Kill()
}

// delayCalls returns the arguments with which strace delays some system calls.
func delayCalls(calls string, d time.Duration) []string {
	inject := fmt.Sprintf("inject=%s:delay_enter=%d", calls, d.Microseconds())
	return []string{"-f", "-qq", "-o", "/dev/null", "-e", "trace=" + calls, "-e", inject}
}

// chooseBucketLeader returns the copy whose server renews all leases, after making sure that it does not hold the term.
func (f *fleet) chooseBucketLeader() (n int) {
	nc := f.observer.Conn()
	bucket := wire.Cluster("trio").Stream(wire.Members)
	f.await("another copy leads the bucket of members", func() bool {
		stream, err := must(jetstream.New(nc)).Stream(f.t.Context(), bucket)
		if err != nil {
			return false
		}

		n, err = strconv.Atoi(strings.TrimPrefix(stream.CachedInfo().Cluster.Leader, "trio-"))
		if n == int(f.leader.Load()) {
			_, _ = nc.Request("$JS.API.STREAM.LEADER.STEPDOWN."+bucket, nil, time.Second) // The next poll shows the result.
			return false
		}
		return err == nil
	})
	return n
}
