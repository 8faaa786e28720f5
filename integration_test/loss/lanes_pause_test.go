//go:build long

package loss_test

import (
	"bytes"
	"context"
	"log/slog"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

// pauseLog notes whether a node has logged that a pause is ignored.
type pauseLog struct{ atomic.Bool }

func (l *pauseLog) Write(line []byte) (int, error) {
	l.CompareAndSwap(false, bytes.Contains(line, []byte("a paused lane is running")))
	return len(line), nil
}

// The IDs decide which node is the dispatcher, so swapping them gives each version that role.
func TestPauseBesideAnOlderNodeHoldsOrIsReported(t *testing.T) {
	natstest.Scenario(t)
	older, err := releasetest.BuildProgram(t.TempDir(), releasetest.Fourth, "", "testdata/lanes", "lanes")
	if err != nil {
		t.Fatal(err)
	}
	if pauseBeside(t, older, "a", "b") == pauseBeside(t, older, "b", "a") {
		t.Error("the pause must hold under the newer dispatcher, and be reported under the older one")
	}
}

// pauseBeside sends to a paused lane until the lane holds messages or the newer node reports that it does not.
func pauseBeside(t *testing.T, older, olderID, newerID string) (isReported bool) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	url := natstest.Start(t).URL()
	defer natstest.Spawn(t, exec.Command(older, url, olderID)).Kill()
	nc, err := cluster.Dial(ctx, url)
	must(err)
	defer nc.Close()
	var log pauseLog
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: newerID, Log: slog.New(slog.NewTextHandler(&log, nil))})
	must(err)
	defer n.Close()
	pause := cluster.PerLane(func(lane string) cluster.LaneLimit { return cluster.LaneLimit{Paused: lane == "unpaid"} })
	cluster.Handle(n, func(context.Context, *cluster.Msg[task]) error { return nil },
		pause, cluster.SharedLimit("db", 16), cluster.Weight(2))
	must(n.Join(ctx))
	for settled := 0; ; settled++ {
		time.Sleep(100 * time.Millisecond) // The nodes agree on the dispatcher.
		o, err := n.Overview(ctx)
		must(err)
		if len(o.Reports) < 2 || len(o.Flows) == 0 {
			settled = 0
		}
		if settled < 10 {
			continue
		}
		if log.Load() || o.Flows[0].Paused >= 5 {
			return log.Load()
		}
		must(n.Send(ctx, cluster.Lane("unpaid"), task{}))
	}
}
