package read

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

func TestReadsAvoidTheReplicaOfAFullServer(t *testing.T) {
	natstest.Slow(t)
	c := natstest.StartCluster(t, 3, natstest.ConfigText("jetstream { max_file_store: 4MB }"))
	nc := natstest.Dial(t, c.URL())
	js, s := createStream(t, nc, jetstream.StreamConfig{Replicas: 3})
	want := fillStream(t, js, s)
	var filler string
	for i := 0; filler == ""; i++ {
		other, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: fmt.Sprint("F", i)})
		must(t, err)
		if info := other.CachedInfo(); info.Cluster.Leader != s.CachedInfo().Cluster.Leader {
			filler = info.Config.Name
		}
	}
	natstest.Eventually(t, "a follower's server is full", func() bool {
		_, err := js.Publish(t.Context(), filler, make([]byte, 900<<10))
		return natsio.IsFull(err)
	})
	must(t, s.DeleteMsg(t.Context(), want[len(want)-1]))
	want = append(want[:len(want)-1], fillStream(t, js, s)...)
	for _, server := range c.Servers {
		r := readerOf(natstest.Dial(t, server.URL()), "S")
		natstest.Eventually(t, "the leader reports the lag", func() bool {
			_, err := r.readInfo(t.Context())
			return err == nil && time.Now().Before(r.facts().laggingUntil)
		})
		for range 10 {
			// Beside a silent replica, each current read of a foreign stream would wait for a heartbeat.
			must(t, readInEveryWay(AllowRecent(t.Context()), r.nc, want))
		}
		if !r.facts().stale {
			t.Errorf("the client of %s has seen no stale replica", server.Name())
		}
	}
}
