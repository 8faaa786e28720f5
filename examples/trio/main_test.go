package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(func() {
		log.SetOutput(os.Stdout)
		main()
	})
	natstest.Main(m)
}

// fleet runs the copies trio-1, trio-2 and so on with the variables of the README.
type fleet struct {
	t        *testing.T
	root     string
	peers    []string
	addrs    []string
	copies   map[int]*natstest.Child
	leader   atomic.Int64 // the copy that has last said so
	terms    atomic.Int64
	observer *cluster.Node
	wrapper  []string // a command that runs each copy
}

func startFleet(t *testing.T, wrapper ...string) *fleet {
	natstest.Scenario(t)
	f := &fleet{t: t, root: t.TempDir(), addrs: natstest.Addrs(t, 10), copies: map[int]*natstest.Child{}, wrapper: wrapper}
	for i, addr := range natstest.Addrs(t, 3) {
		f.peers = append(f.peers, fmt.Sprintf("trio-%d=%s", i+1, addr))
	}
	f.start(1, 3)
	f.awaitLeader()
	var err error
	f.observer, err = cluster.New(natstest.Dial(t, strings.Join(f.addrs[:3], ",")), cluster.Config{Cluster: "trio"})
	if err == nil {
		err = f.observer.Join(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = f.observer.Leave(ctx) // The servers may be gone.
	})
	f.awaitMembers()
	return f
}

func (f *fleet) start(first, last int) {
	for n := first; n <= last; n++ {
		cmd := natstest.Command(f.t.Context())
		cmd.Env = append(cmd.Env, "CATGA_PEERS="+strings.Join(f.peers, ","), fmt.Sprint("CATGA_NAME=trio-", n),
			"CATGA_DIR="+filepath.Join(f.root, fmt.Sprint(n)), "CATGA_ADDR="+f.addrs[n-1])
		if len(f.wrapper) > 0 {
			cmd.Args = slices.Concat(f.wrapper, []string{cmd.Path}, cmd.Args[1:])
			cmd.Path = f.wrapper[0]
		}

		f.copies[n] = natstest.SpawnFunc(f.t, cmd, func(line string) {
			f.t.Log(n, line)
			if strings.HasSuffix(line, "is the leader") {
				f.leader.Store(int64(n))
				f.terms.Add(1)
			}
		})
	}
}

func (f *fleet) stop(first, last int) {
	for n := first; n <= last; n++ {
		f.copies[n].Terminate()
	}
	for n := first; n <= last; n++ {
		if err := f.copies[n].Wait(); err != nil {
			f.t.Errorf("trio-%d: %v", n, err)
		}
		delete(f.copies, n)
	}
}

// poll waits for longer than natstest.Eventually, because a step can include several elections.
func poll(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("not in time: ", what)
		}
	}
}

func (f *fleet) await(what string, holds func() bool) {
	f.t.Helper()
	poll(f.t, what, func() bool {
		for n, c := range f.copies {
			if c.Exited() {
				f.t.Fatalf("trio-%d has exited: %v", n, c.Wait())
			}
		}
		return holds()
	})
}

func (f *fleet) awaitLeader() {
	f.t.Helper()
	f.await("a running copy leads", func() bool { return f.copies[int(f.leader.Load())] != nil })
}

func (f *fleet) awaitMembers() {
	f.t.Helper()
	f.await("exactly the running copies are online", func() bool {
		for n := 1; n <= len(f.addrs); n++ {
			m, isKnown := f.observer.View().Member(fmt.Sprint("trio-", n))
			if isOnline := isKnown && m.State == cluster.Online; isOnline != (f.copies[n] != nil) {
				return false
			}
		}
		return true
	})
	f.awaitLeader()
}

func TestAnotherCopyTakesOver(t *testing.T) {
	f := startFleet(t)
	leader := int(f.leader.Load())
	f.stop(leader, leader)
	f.awaitLeader()
}

func TestThreeCopiesScaleToTenAndBack(t *testing.T) {
	f := startFleet(t)
	scale := func() {
		f.start(4, 10)
		f.awaitMembers()
		f.stop(4, 10)
		f.awaitMembers()
	}
	scale()

	down := int(f.leader.Load())
	f.copies[down].Kill()
	delete(f.copies, down)
	scale()

	f.start(down, down)
	f.awaitMembers()
	if dirs, err := os.ReadDir(f.root); len(dirs) != 3 {
		t.Errorf("the copies %v have run a server, %v", dirs, err)
	}
}
