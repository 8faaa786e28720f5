package admin

import (
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// Without a deadline, Replicate takes as long as the servers need for all streams. These need 2 s for each one.
func TestReplicateOnSlowServers(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	slow, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	slow.Start()
	defer slow.WaitForShutdown()
	defer slow.Shutdown()
	var mu sync.Mutex
	streams := map[string]*jetstream.StreamInfo{}
	for _, name := range []string{"A", "B", "C", "D"} {
		streams[name] = &jetstream.StreamInfo{Config: jetstream.StreamConfig{Name: name, Replicas: 1}, Cluster: &jetstream.ClusterInfo{
			Leader: "m1", Replicas: []*jetstream.PeerInfo{{Name: "m2", Current: true}, {Name: "m3", Current: true}},
		}}
	}
	nc := natstest.Dial(t, slow.ClientURL())
	answer := func(m *nats.Msg, v any) {
		text, err := json.Marshal(v)
		if err == nil {
			err = m.Respond(text)
		}
		if err != nil {
			t.Error(err)
		}
	}
	for subject, do := range map[string]nats.MsgHandler{
		"$JS.API.STREAM.LIST": func(m *nats.Msg) {
			all := []*jetstream.StreamInfo{streams["A"], streams["B"], streams["C"], streams["D"]}
			answer(m, map[string]any{"total": len(all), "limit": 256, "streams": all})
		},
		"$JS.API.STREAM.INFO.*": func(m *nats.Msg) { answer(m, streams[m.Subject[strings.LastIndex(m.Subject, ".")+1:]]) },
		"$JS.API.STREAM.UPDATE.*": func(m *nats.Msg) {
			time.AfterFunc(2*time.Second, func() {
				mu.Lock()
				defer mu.Unlock()
				info := streams[m.Subject[strings.LastIndex(m.Subject, ".")+1:]]
				info.Config.Replicas = 3
				answer(m, info)
			})
		},
	} {
		if _, err := nc.Subscribe(subject, func(m *nats.Msg) {
			mu.Lock()
			defer mu.Unlock()
			do(m)
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	srv, err := embedded.DialOrStart(t.Context(), slow.ClientURL(), embedded.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	if err := Replicate(t.Context(), srv, 3); err != nil {
		t.Error(err)
	}
	mu.Lock()
	defer mu.Unlock()
	for name, info := range streams {
		if info.Config.Replicas != 3 {
			t.Errorf("%s has %d replicas", name, info.Config.Replicas)
		}
	}
}
