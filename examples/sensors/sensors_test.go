package main

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

func TestRequestsFollowTheConnections(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Second) }) // The simulated sensors stop at their next reading.
		c := clustertest.New(t)
		var last *collector
		for _, id := range []string{"a", "b", "c"} {
			c.Node(id, func(n *cluster.Node) { last, _ = newCollector(n, listSensors()) })
		}
		c.Settle()
		c.Kill("a")
		for _, sensor := range listSensors() {
			r, err := last.fetchReading(t.Context(), sensor)
			if want := c.RunningTasks(spreadName)[sensor]; err != nil || r.Node != want {
				t.Errorf("%s is connected to %s, but the reading is %+v: %v", sensor, want, r, err)
			}
		}
	})
}

func TestThreeCopiesSurviveAKill(t *testing.T) {
	natstest.Slow(t)
	port := func(addr string) int { return int(netip.MustParseAddrPort(addr).Port()) }
	addrs := natstest.Addrs(t, 6)
	for port(addrs[5]) != port(addrs[0])+5 { // Another program is using a port in the range.
		addrs = natstest.Addrs(t, 6)
	}
	dir := t.TempDir()
	var copies []*exec.Cmd
	for i := range 3 {
		cmd := natstest.Command(t.Context(), "-port", strconv.Itoa(port(addrs[0])), "-dir", dir, strconv.Itoa(i+1))
		cmd.Stderr = t.Output()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
		copies = append(copies, cmd)
	}
	defer http.DefaultClient.CloseIdleConnections()
	natstest.Eventually(t, "three nodes serve all sensors", func() bool { return countServingNodes(addrs[0]) == 3 })
	if err := copies[2].Process.Kill(); err != nil {
		t.Fatal(err)
	}
	natstest.Eventually(t, "two nodes serve all sensors", func() bool { return countServingNodes(addrs[1]) == 2 })
}

// countServingNodes reads all sensors through one process. It returns 0 if a request fails.
func countServingNodes(addr string) int {
	nodes := map[string]bool{}
	for _, sensor := range listSensors() {
		response, err := http.Get("http://" + addr + "/sensors/" + sensor)
		if err != nil {
			return 0
		}
		var r reading
		err = json.NewDecoder(response.Body).Decode(&r)
		_ = response.Body.Close()
		if err != nil {
			return 0
		}
		nodes[r.Node] = true
	}
	return len(nodes)
}
