package embedded

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

var clusterSize = flag.Int("servers", 3, "servers in TestMinorityMayBeLost: 3 or 5")

func TestMinorityMayBeLost(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	n := *clusterSize
	lost := (n - 1) / 2
	cfgs := configs(t, n)
	servers := startAll(t, cfgs)
	nc := natstest.Dial(t, urls(servers...))
	js := jetStream(t, nc)
	natstest.CreateStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: n})
	stored := uint64(0)
	write := func() {
		t.Helper()
		for range 20 {
			if err := put(within(t, time.Minute), js, fmt.Sprint(stored)); err != nil {
				t.Fatal(err)
			}
			stored++
		}
	}
	closeServer := func(i int) {
		t.Helper()
		if err := servers[i].Close(); err != nil {
			t.Fatal(err)
		}
	}
	write()
	for i := range lost {
		closeServer(i)
	}
	write()
	closeServer(lost)
	// The others are no majority and acknowledge nothing. They may store this message later.
	if err := put(within(t, 2*time.Second), js, "too few"); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("stored by a minority: %v", err)
	}
	servers = append(servers[lost+1:], startAll(t, cfgs[:lost+1])...)
	write()
	awaitReplicas(t, js, n)
	all := messages(t, nc)
	if all != stored && all != stored+1 {
		natstest.Violationf(t, "%d of %d messages", all, stored)
	}
	for _, s := range servers {
		if got := messages(t, s.Conn()); got != all {
			natstest.Violationf(t, "%s has %d of %d messages", s.Name(), got, all)
		}
	}
}
