package natsconn

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

func TestSearchesBackOff(t *testing.T) {
	for stall, want := range map[time.Duration][2]int{stallPatience: {0, 0}, time.Minute: {6, 8}} {
		natstest.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()

			began := time.Now()
			searches := 0
			searchWhile(ctx, func() bool { return time.Since(began) < stall }, func() {}, func() { searches++ })
			if searches < want[0] || searches > want[1] {
				t.Errorf("a stall of %v caused %d searches, want %d to %d", stall, searches, want[0], want[1])
			}
		})
	}
}

// listenAsLeader starts a server that reports how long its followers have been silent.
func listenAsLeader(t *testing.T, silence time.Duration) *server.Server {
	t.Helper()
	s := listen(t, server.Options{Authorization: "token"})
	followers := []*jetstream.PeerInfo{{Name: "b", Active: silence}, {Name: "c", Active: silence}}
	info, _ := json.Marshal(jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Leader: "a", Replicas: followers}})

	nc := connect(t, s.ClientURL(), nats.Token("token"))
	if _, err := nc.Subscribe("$JS.API.STREAM.INFO.S", func(m *nats.Msg) { _ = m.Respond(info) }); err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestConnectionMovesOnlyTowardAQuorum(t *testing.T) {
	natstest.Scenario(t)
	const heard, cutOff = time.Millisecond, 5 * time.Second
	for name, c := range map[string]struct {
		own, other              time.Duration
		wasAdvertised, wantMove bool
	}{
		"a configured server has a quorum": {own: cutOff, other: heard, wantMove: true},
		"a forgotten server has a quorum":  {own: cutOff, other: heard, wasAdvertised: true, wantMove: true},
		"no server has a quorum":           {own: cutOff, other: cutOff},
		"both servers have a quorum":       {own: heard, other: heard},
	} {
		t.Run(name, func(t *testing.T) {
			own := listenAsLeader(t, c.own)
			other := listenAsLeader(t, c.other)
			urls := fmt.Sprint("nats://token@", own.Addr())
			if !c.wasAdvertised {
				urls += "," + other.ClientURL()
			}

			nc := connect(t, urls, nats.DontRandomize())
			d := nc.Opts.CustomDialer.(*dialer)
			if c.wasAdvertised {
				d.mover.advertised.Store(&[]string{other.ClientURL()})
			}

			d.seekQuorum(t.Context(), nc, "S", func() bool { return true })
			if c.wantMove {
				natstest.Eventually(t, "the client moves", func() bool { return nc.ConnectedServerId() == other.ID() })
			} else if err := nc.Flush(); err != nil || nc.Stats().Reconnects > 0 {
				t.Errorf("Flush() = %v after %d reconnects, want an undisturbed connection", err, nc.Stats().Reconnects)
			}
		})
	}
}

func TestOptionsRuleOutAMove(t *testing.T) {
	choose := func([]nats.Server, nats.ServerInfo) (*nats.Server, time.Duration) { return nil, 0 }
	for name, o := range map[string]nats.Options{
		"no reconnects":        {},
		"an in-process server": {AllowReconnect: true, InProcessServer: inside("")},
		"a choice of its own":  {AllowReconnect: true, ReconnectToServerCB: choose},
	} {
		if newMover(&o) != nil {
			t.Errorf("a connection with %s can move, want it to stay", name)
		}
	}
}
