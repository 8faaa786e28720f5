package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

type document struct {
	Text string
	Fail bool
}

func (document) Kind() string { return "document" }

type report struct{ Size int }

func (report) Kind() string   { return "report" }
func (report) Returns(string) {}

// A leaf node drops its connection to the hub if a reply exceeds max_payload, as a large message in base64 does.
func TestLargeMessagesBehindALeafNode(t *testing.T) {
	t.Parallel()
	addr := natstest.Addrs(t, 1)[0]
	natstest.Start(t, natstest.ConfigText(fmt.Sprintf("jetstream { domain: hub, max_file_store: 1TB }\nleafnodes { listen: %q }", addr)))
	leaf := natstest.Start(t, natstest.Args("-js=false"), natstest.ConfigText(fmt.Sprintf(
		"jetstream: disabled\ndefault_js_domain: { \"$G\": hub }\nleafnodes { remotes: [{ url: %q }] }", "nats-leaf://"+addr)))
	nc := natstest.Dial(t, leaf.URL())
	natstest.Eventually(t, "the leaf node reaches the JetStream of the hub", func() bool {
		reply, err := nc.Request("$JS.API.INFO", nil, time.Second)
		return err == nil && strings.Contains(string(reply.Data), `"hub"`)
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	handled := make(chan int, 8)
	join := func(nc *nats.Conn) *cluster.Node {
		node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: "a", MaxBytes: 32 << 20})
		must(err)
		t.Cleanup(func() { _ = node.Close() })
		cluster.Handle(node, func(_ context.Context, m *cluster.Msg[document]) error {
			if m.Body.Fail {
				return cluster.Permanent(errors.New(strings.Repeat("a long reason ", 100)))
			}
			handled <- len(m.Body.Text)
			return nil
		})
		jobs.Handle(node, func(_ context.Context, m *cluster.Msg[report]) (string, error) {
			return strings.Repeat("x", m.Body.Size), nil
		})
		must(node.Join(ctx))
		return node
	}
	must(join(nc).Leave(ctx))
	time.Sleep(2 * time.Second) // For this long, a hub still serves the pull requests of a client that has gone.

	sender, err := cluster.New(nc, cluster.Config{Cluster: "shop", MaxBytes: 32 << 20})
	must(err)
	defer sender.Close()
	must(sender.Observe(ctx))
	text := strings.Repeat("x", 1<<20)
	for errors.Is(sender.Send(ctx, cluster.Any(), document{Text: text, Fail: true}), cluster.ErrTooLarge) {
		text = text[50:]
	}
	text = text[200:] // The other targets add a header.
	must(sender.Send(ctx, cluster.Key("home"), document{Text: text}))
	must(sender.Send(ctx, cluster.Topic("news"), document{Text: text}))
	if o, err := sender.Overview(ctx); err != nil || len(o.Kinds) != 1 || o.Kinds[0].Oldest.IsZero() {
		t.Errorf("overview: %+v, %v", o.Kinds, err)
	}

	node := join(nc)
	select {
	case size := <-handled:
		if size != len(text) {
			t.Errorf("got %d of %d bytes", size, len(text))
		}
	case <-ctx.Done():
		t.Fatal("the keyed message was not handled")
	}
	natstest.Eventually(t, "the dead letter can be read", func() bool {
		for letter, err := range node.DeadLetters().List(ctx, "") {
			must(err)
			_, err = node.DeadLetters().Get(ctx, letter.Seq)
			must(err)
			return true
		}
		return false
	})

	const size = 900 << 10
	must(jobs.Start(ctx, node, "report-1", cluster.Any(), report{size}))
	if result, err := jobs.Result[string](ctx, node, "report-1"); err != nil || len(result) != size {
		t.Errorf("job result: %d bytes, %v", len(result), err)
	}
	pages, err := state.Open[string](ctx, node, "pages")
	must(err)
	for range 2 {
		_, err = pages.Update(ctx, "home", func(page *string) error { *page = text[:size]; return nil })
		must(err)
	}
	if page, err := pages.Get(ctx, "home"); err != nil || len(page) != size {
		t.Errorf("state: %d bytes, %v", len(page), err)
	}
	if strings.Contains(leaf.Log(), "aximum payload") {
		t.Error("the leaf node closed its connection to the hub")
	}
}
