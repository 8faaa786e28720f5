package cluster_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// Whatever Pack accepts is committed to an outbox, so SendPacked must be able to store it unchanged.
func TestPackAcceptsOnlyWhatCanBeStored(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		n, _ := joinEcho(t, natstest.Memory(t), cluster.Config{})
		for what, pack := range map[string]func(text string) ([]cluster.Packed, error){
			"key": func(s string) ([]cluster.Packed, error) { return n.Pack(ctx, cluster.Key(s), anyValue{}) },
			"ID":  func(s string) ([]cluster.Packed, error) { return n.Pack(ctx, cluster.Any(), anyValue{}, cluster.ID(s)) },
			"header": func(s string) ([]cluster.Packed, error) {
				return n.Pack(ctx, cluster.Any(), anyValue{}, cluster.Header("X", s), cluster.After(time.Hour))
			},
		} {
			_, err := pack("caf\xe9")
			wantRejected(t, what, err, http.StatusBadRequest)

			size := 66 << 10
			packed, err := pack(strings.Repeat("x", size))
			for errors.Is(err, cluster.ErrTooLarge) {
				size -= 64
				packed, err = pack(strings.Repeat("x", size))
			}
			if err := errors.Join(err, n.SendPacked(ctx, packed)); err != nil || size < 31<<10 {
				t.Errorf("the largest %s that Pack accepts has %d bytes: %v", what, size, err)
			}
		}
	})
}

func TestPackAcceptsARecipientThatRestarts(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, m := t.Context(), natstest.Memory(t)
		sender := join(t, newNode(t, m, cluster.Config{}))
		cfg := cluster.Config{Node: "mail", Metadata: map[string]string{"zone": "a"}}
		mail, _ := joinEcho(t, m, cfg)
		must(t, mail.Leave(ctx))
		time.Sleep(time.Second) // The sender's view catches up.
		targets := []cluster.Target{cluster.All(), cluster.To("mail"), cluster.Any(cluster.Where("zone=a"))}
		for _, to := range targets {
			packed, err := sender.Pack(ctx, to, anyValue{"paid"})
			must(t, err)
			must(t, sender.SendPacked(ctx, packed))
		}
		time.Sleep(10 * time.Second) // The messages must survive a slow restart.
		_, values := joinEcho(t, m, cfg)
		for range targets {
			wantValue(t, values, "paid")
		}
	})
}

func TestPackForATopicNeedsNoNATS(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, m := t.Context(), natstest.Memory(t)
		offline := join(t, newNode(t, m, cluster.Config{}, nats.MaxReconnects(-1), nats.ReconnectWait(time.Hour)))
		relay := join(t, newNode(t, m, cluster.Config{}))
		must(t, offline.Conn().ForceReconnect())
		packed, err := offline.Pack(ctx, cluster.Topic("order.17"), anyValue{"shipped"})
		must(t, err)
		_, err = offline.Pack(ctx, cluster.Topic(""), anyValue{})
		wantRejected(t, "empty topic", err, http.StatusBadRequest)

		must(t, relay.SendPacked(ctx, packed)) // No node has created the stream for topics yet.
		var got []any
		for m, err := range cluster.Read[anyValue](ctx, relay, "order.17", cluster.Since(0)) {
			must(t, err)
			got = append(got, m.Body.Value)
		}
		if len(got) != 1 || got[0] != "shipped" {
			t.Errorf("the topic has %v", got)
		}
	})
}
