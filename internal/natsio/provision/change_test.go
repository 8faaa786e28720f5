package provision

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
)

func TestJudgePlacement(t *testing.T) {
	noPeers := func(reason string) error {
		return &jetstream.APIError{Code: 400, ErrorCode: codeNoPeers, Description: "no suitable peers for placement" + reason}
	}
	small := noPeers(", insufficient storage")
	for name, c := range map[string]struct {
		err       error
		isDown    bool
		keepsSize bool
		want      error
	}{
		"five servers with space":                {},
		"three servers with space":               {err: noPeers("")},
		"small server":                           {err: small, want: small},
		"known replica is down":                  {err: noPeers(""), isDown: true},
		"unknown replica is down":                {err: noPeers(", peer offline"), isDown: true, want: outcome.ErrWouldDiscard},
		"overbooked server":                      {err: small, keepsSize: true, want: ErrOverbooked},
		"same size beside a server that is down": {err: noPeers(", peer offline"), isDown: true, keepsSize: true},
		"another server is down":                 {err: noPeers(", peer offline")},
		"limit of the account":                   {err: &jetstream.APIError{Code: 500, ErrorCode: 10047}},
		"no permission":                          {err: natsio.ErrDenied},
		"no answer":                              {err: natsio.ErrNoAnswer, want: natsio.ErrNoAnswer},
	} {
		group := &jetstream.ClusterInfo{Replicas: []*jetstream.PeerInfo{{Current: !c.isDown}}}
		if got := judgePlacement(c.err, replicas.OfStream(&jetstream.StreamInfo{Cluster: group}), jetstream.StreamConfig{}, !c.keepsSize); !errors.Is(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// On real servers, the refusal of a replica races with the success of the leader, so this test plays their part.
func TestRefusedGrowthIsUndone(t *testing.T) {
	for name, c := range map[string]struct {
		refusalType string
		stored      int
		want        []int64
	}{
		"by the meta leader":     {server.JSApiStreamUpdateResponseType, 50, []int64{1000}},
		"by a replica":           {server.JSApiStreamCreateResponseType, 50, []int64{1000, 100}},
		"after it has been used": {server.JSApiStreamCreateResponseType, 200, []int64{1000, 220}},
	} {
		natstest.Bubble(t, func(t *testing.T) {
			var sizes []int64
			js := playJetStream(t, func(m *nats.Msg) {
				var update jetstream.StreamConfig
				if json.Unmarshal(m.Data, &update) == nil {
					sizes = append(sizes, update.MaxBytes)
				}
				reply := fmt.Appendf(nil, `{"config":{"name":"S","max_bytes":100},"state":{"bytes":%d}}`, c.stored)
				if update.MaxBytes > 500 {
					reply = fmt.Appendf(nil, `{"type":%q,"error":{"code":500,"err_code":10047}}`, c.refusalType)
				}
				_ = m.Respond(reply)
			})
			old := jetstream.StreamConfig{Name: "S", MaxBytes: 100}
			_, err := replaceConfig(t.Context(), js, old, jetstream.StreamConfig{Name: "S", MaxBytes: 1000})
			if !cannotReserve(err) || !slices.Equal(sizes, c.want) {
				t.Errorf("%s: got the updates %v and %v, want %v and the refusal", name, sizes, err, c.want)
			}
		})
	}
}

func TestChangeWaitsForSlowServers(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		js := playJetStream(t, func(m *nats.Msg) {
			delay := 2*natsio.RequestTimeout + time.Second
			if m.Subject == "$JS.API.STREAM.INFO.S" {
				delay = 0
			}
			time.AfterFunc(delay, func() { _ = m.Respond([]byte(`{"config":{"name":"S"},"success":true}`)) })
		})
		stream := jetstream.StreamConfig{Name: "S"}

		if err := retryProbe(t.Context(), js, stream); err != nil {
			t.Errorf("retryProbe() = %v, want nil", err)
		}
		if _, err := replaceConfig(t.Context(), js, stream, stream); err != nil {
			t.Errorf("replaceConfig() = %v, want nil", err)
		}
	})
}

// playJetStream connects to a server on which answer handles the requests about the stream S.
func playJetStream(t *testing.T, answer nats.MsgHandler) jetstream.JetStream {
	t.Helper()
	s, err := server.NewServer(&server.Options{DontListen: true, NoLog: true, NoSigs: true, NoSystemAccount: true})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(s.Shutdown)

	nc := natstest.Dial(t, "", nats.InProcessServer(s))
	if _, err := nc.Subscribe("$JS.API.STREAM.*.S", answer); err != nil {
		t.Fatal(err)
	}

	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return js
}
