package cluster_test

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// anyValue is a request that carries an arbitrary value, and whose reply does too.
type anyValue struct{ Value any }

func (anyValue) Kind() string     { return "value" }
func (anyValue) Returns(anyValue) {}

// joinEcho joins a node that replies to an anyValue with itself, and sends each value to the returned channel.
func joinEcho(t *testing.T, m *natstest.Mem, cfg cluster.Config) (*cluster.Node, <-chan any) {
	t.Helper()
	n, values := newNode(t, m, cfg), make(chan any, 100)
	cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[anyValue]) (anyValue, error) {
		values <- m.Body.Value
		return m.Body, nil
	})
	return join(t, n), values
}

func wantValue(t *testing.T, values <-chan any, want any) {
	t.Helper()
	select {
	case got := <-values:
		if got != want {
			t.Errorf("the handler received %#v, want %#v", got, want)
		}
	case <-time.After(time.Minute):
		t.Errorf("the handler did not receive %#v", want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantRejected(t *testing.T, what string, err error, status int) {
	t.Helper()
	if got := cluster.HTTPStatus(err); got != status || !errors.Is(err, cluster.ErrNotDelivered) {
		t.Errorf("%s: got status %d and %.200v, want %d and ErrNotDelivered", what, got, err, status)
	}
}

func TestHeaderValuesThatNATSWouldChangeAreRejected(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, m := t.Context(), natstest.Memory(t)
		n, _ := joinEcho(t, m, cluster.Config{})
		for _, value := range []string{"two\nlines", "two\rlines", " leading", "trailing\t"} {
			header := cluster.Header("X-Note", value)
			errs := map[string]error{
				"Send":       n.Send(ctx, cluster.Any(), anyValue{}, header),
				"AtMostOnce": n.Send(ctx, cluster.Any(), anyValue{}, header, cluster.AtMostOnce()),
				"SendBatch":  n.SendBatch(ctx, cluster.Topic("t"), []cluster.Message{anyValue{}}, header),
			}
			_, errs["Pack"] = n.Pack(ctx, cluster.Any(), anyValue{}, header)
			_, errs["Call"] = cluster.Call(ctx, n, cluster.Any(), anyValue{}, header)
			for _, err := range cluster.Gather(ctx, n, cluster.All(), anyValue{}, header) {
				errs["Gather"] = err
			}
			hooked := newNode(t, m, cluster.Config{Inject: func(_ context.Context, h nats.Header) { h.Set("X-Note", value) }})
			must(t, hooked.Observe(ctx))
			errs["Inject"] = hooked.Send(ctx, cluster.Any(), anyValue{})
			for what, err := range errs {
				wantRejected(t, what, err, http.StatusBadRequest)
			}
		}
	})
}

func TestInvalidInputIsAClientError(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		n, _ := joinEcho(t, natstest.Memory(t), cluster.Config{})
		_, holderErr := n.Holder(ctx, "")
		for what, err := range map[string]error{
			"empty key":        n.Send(ctx, cluster.Key(""), anyValue{}),
			"padded key":       n.Send(ctx, cluster.Key("k "), anyValue{}),
			"ID of two lines":  n.Send(ctx, cluster.Any(), anyValue{}, cluster.ID("1\n2")),
			"empty topic":      n.Send(ctx, cluster.Topic(""), anyValue{}),
			"invalid node ID":  n.Send(ctx, cluster.To("a b"), anyValue{}),
			"no nodes":         n.Send(ctx, cluster.Nodes(), anyValue{}),
			"invalid kind":     n.Send(ctx, cluster.Any(), cluster.Raw{Name: "a b"}),
			"invalid selector": n.Send(ctx, cluster.All(cluster.Where("=")), anyValue{}),
			"reserved header":  n.Send(ctx, cluster.Any(), anyValue{}, cluster.Header("Nats-TTL", "1")),
			"nil message":      n.Send(ctx, cluster.Any(), nil),
			"NaN":              n.Send(ctx, cluster.Any(), anyValue{math.NaN()}),
			"delayed topic":    n.Send(ctx, cluster.Topic("t"), anyValue{}, cluster.After(time.Hour)),
			"lock name":        n.Lock(ctx, "", func(context.Context, cluster.Term) error { return nil }),
			"holder name":      holderErr,
			"schedule name":    n.Schedule(ctx, "", "@daily", anyValue{}),
			"schedule spec":    n.Schedule(ctx, "report", "daily", anyValue{}),
		} {
			if got := cluster.HTTPStatus(err); got != http.StatusBadRequest {
				t.Errorf("%s: got status %d for %v, want 400", what, got, err)
			}
		}
		wantRejected(t, "absent node", n.Send(ctx, cluster.To("absent"), anyValue{}), http.StatusServiceUnavailable)
	})
}

func TestJSONDoesNotChangeMessages(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var log natstest.Transcript
		ctx := t.Context()
		n, values := joinEcho(t, natstest.Memory(t), cluster.Config{Log: log.WarnLogger()})
		const id = int64(1<<53 + 1)
		must(t, n.Send(ctx, cluster.Any(), anyValue{id}))
		wantValue(t, values, id)
		if reply, err := cluster.Call(ctx, n, cluster.Any(), anyValue{id}); reply.Value != id {
			t.Errorf("got the reply %#v and %v, want %d", reply.Value, err, id)
		}

		var deep any
		for range 10_001 {
			deep = []any{deep}
		}
		type money struct{ cents int }
		for what, value := range map[string]any{"invalid UTF-8": "caf\xe9", "no exported fields": money{5}, "nesting": deep} {
			if err := n.Send(ctx, cluster.Any(), anyValue{value}); !errors.Is(err, cluster.ErrNotDelivered) {
				t.Errorf("%s: got %v, want ErrNotDelivered", what, err)
			}
		}

		type order struct {
			ID    string
			cents int
		}
		for range 2 {
			must(t, n.Send(ctx, cluster.Any(), anyValue{order{"17", 5}}))
		}
		if got := log.Count("order.cents"); got != 1 {
			t.Errorf("got %d warnings about the unexported field, want 1", got)
		}
	})
}

func TestUnencodableReplyFailsOnlyACall(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		n := newNode(t, natstest.Memory(t), cluster.Config{})
		cluster.HandleCall(n, func(context.Context, *cluster.Msg[anyValue]) (anyValue, error) {
			return anyValue{"caf\xe9"}, nil
		})
		must(t, join(t, n).Send(t.Context(), cluster.Any(), anyValue{}))
		time.Sleep(time.Second) // The handler runs.
		if s := n.Stats()[0]; s.Received != 1 || s.Failed != 0 {
			t.Errorf("%d of %d durable messages failed, want 0 of 1", s.Failed, s.Received)
		}
		if _, err := cluster.Call(t.Context(), n, cluster.Any(), anyValue{}); err == nil || !strings.Contains(err.Error(), "UTF-8") {
			t.Errorf("got %v, want an error about UTF-8", err)
		}
	})
}

func TestReusedIDIsReported(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var log natstest.Transcript
		ctx := t.Context()
		n, _ := joinEcho(t, natstest.Memory(t), cluster.Config{Log: log.WarnLogger()})
		for id, send := range map[string]func(id string, m anyValue) error{
			"single": func(id string, m anyValue) error { return n.Send(ctx, cluster.Key("k"), m, cluster.Unique(id)) },
			"batch": func(id string, m anyValue) error {
				return n.SendBatch(ctx, cluster.Any(), []cluster.Message{m}, cluster.Unique(id))
			},
			"outbox": func(id string, m anyValue) error {
				packed, err := n.Pack(ctx, cluster.Any(), m, cluster.ID(id))
				return errors.Join(err, n.SendPacked(ctx, packed))
			},
		} {
			for _, step := range []struct {
				customer string
				warnings int
			}{{"ann", 0}, {"ann", 0}, {"bob", 1}, {"eve", 1}} {
				must(t, send(id, anyValue{step.customer}))
				if got := log.Count("id=" + id); got != step.warnings {
					t.Errorf("%s: got %d warnings after %s, want %d", id, got, step.customer, step.warnings)
				}
			}
		}
	})
}

func TestBroadcastWaitsForANamedNodeThatRestarts(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, m := t.Context(), natstest.Memory(t)
		sender := join(t, newNode(t, m, cluster.Config{}))
		stop := func(cfg cluster.Config) {
			n, _ := joinEcho(t, m, cfg)
			must(t, n.Leave(ctx))
			time.Sleep(time.Second) // The sender's view catches up.
		}

		stop(cluster.Config{})
		if err := sender.Broadcast(ctx, anyValue{}); !errors.Is(err, cluster.ErrNoHandler) ||
			!strings.Contains(err.Error(), "Config.Node") {
			t.Errorf("an anonymous node never returns, but Broadcast returned %v", err)
		}

		cfg := cluster.Config{Node: "mail", Metadata: map[string]string{"zone": "a"}}
		stop(cfg)
		if err := sender.Send(ctx, cluster.All(cluster.Where("zone=b")), anyValue{}); !errors.Is(err, cluster.ErrNotDelivered) {
			t.Errorf("the selector matches no node, but Send returned %v", err)
		}
		for _, to := range []cluster.Target{cluster.All(), cluster.Others(), cluster.All(cluster.Where("zone=a"))} {
			must(t, sender.Send(ctx, to, anyValue{"paid"}))
		}
		_, values := joinEcho(t, m, cfg)
		for range 3 {
			wantValue(t, values, "paid")
		}
	})
}
