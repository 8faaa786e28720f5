package provision

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

// On real servers, the refusal of a replica races with the success of the leader, so this test plays their part.
func TestRefusedGrowthIsUndone(t *testing.T) {
	for name, c := range map[string]struct {
		refusalType string
		stored      int
		isLate      bool // The leader has replied before the refusal.
		want        []int64
	}{
		"by the meta leader":     {server.JSApiStreamUpdateResponseType, 50, false, []int64{1000}},
		"by a replica":           {server.JSApiStreamCreateResponseType, 50, false, []int64{1000, 100}},
		"by a slow replica":      {server.JSApiStreamCreateResponseType, 50, true, []int64{1000, 100}},
		"after it has been used": {server.JSApiStreamCreateResponseType, 200, false, []int64{1000, 220}},
	} {
		natstest.Bubble(t, func(t *testing.T) {
			var sizes []int64
			var js jetstream.JetStream
			js = playJetStream(t, func(m *nats.Msg) {
				var update jetstream.StreamConfig
				if json.Unmarshal(m.Data, &update) == nil {
					sizes = append(sizes, update.MaxBytes)
				}
				reply := fmt.Appendf(nil, `{"config":{"name":"S","max_bytes":100},"state":{"bytes":%d}}`, c.stored)
				refusal := fmt.Sprintf(`{"type":%q,"error":{"code":500,"err_code":10047}}`, c.refusalType)
				switch {
				case update.MaxBytes <= 500:
				case c.isLate:
					entry, _ := json.Marshal(server.JSAPIAudit{Subject: m.Subject, Response: refusal})
					time.AfterFunc(refusalWait/2, func() { _ = js.Conn().Publish(server.JSAuditAdvisory, entry) })
				default:
					reply = []byte(refusal)
				}
				_ = m.Respond(reply)
			})
			old := jetstream.StreamConfig{Name: "S", MaxBytes: 100}
			_, err := replaceConfig(t.Context(), js, old, jetstream.StreamConfig{Name: "S", MaxBytes: 1000}, true)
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

		if _, err := retryProbe(t.Context(), js, stream); err != nil {
			t.Errorf("retryProbe() = %v, want nil", err)
		}
		if _, err := replaceConfig(t.Context(), js, stream, stream, false); err != nil {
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
