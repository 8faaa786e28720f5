package main

import (
	"context"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestCall(t *testing.T) {
	s := newShop(t)
	s.want(t, 0, `^42\n$`, "call", "price.get", `{"SKU":"a"}`)
	s.want(t, 0, `^42\n$`, "call", "price.get", `{"SKU":"a"}`, "--node", "orders-2")
	s.want(t, 0, `^orders-1  42\norders-2  42\n$`, "call", "price.get", `{"SKU":"a"}`, "--all")
	if d := document[map[string]int](t, s, 0, "call", "price.get", `{"SKU":"a"}`, "--all"); d["orders-1"] != 42 || len(d) != 2 {
		t.Errorf("answers %v", d)
	}
	s.want(t, 2, `no SKU`, "call", "price.get")
	s.want(t, 2, `no handler for nothing`, "call", "nothing")
	s.want(t, 2, `invalid JSON at line 1`, "call", "price.get", "{")
	if r := catga(t.Context(), `{"SKU":"a"}`, "call", "price.get", "-", "--server", s.url); r.out != "42\n" {
		t.Errorf("from standard input: %+v", r)
	}
}

func TestSend(t *testing.T) {
	s := newShop(t)
	s.want(t, 0, `^Stored.\n$`, "send", "job", `{"Text":"1"}`)
	s.want(t, 0, `^Stored.\n$`, "send", "job", `{"Text":"2"}`, "--node", "orders-2")
	s.want(t, 0, `^$`, "send", "job", `{"Text":"3"}`, "--all", "-o", "json")
	s.want(t, 0, `^Stored.\n$`, "send", "job", `{"Text":"4"}`, "--key", "k", "--id", "4")
	s.want(t, 0, `^Stored.\n$`, "send", "job", `{"Text":"5"}`, "--after", "1h")
	s.want(t, 2, `not UTF-8`, "send", "job", "--key", "K\xf6ln")
	s.want(t, 2, `not UTF-8`, "send", "job", "--id", "K\xf6ln")
	s.want(t, 2, `none of the others can be`, "send", "job", "--node", "orders-1", "--all")
	close(s.free)
	natstest.Eventually(t, "four are done, one of them on both nodes, and the last one is not due", func() bool {
		done := uint64(0)
		for _, n := range s.nodes {
			for _, k := range n.Stats() {
				done += k.Received
			}
		}
		return done == 5
	})
}

func TestEventAndOutboxKinds(t *testing.T) {
	s := newShop(t)
	n, err := cluster.New(s.conns["orders-1"], cluster.Config{Cluster: "shop", Node: "billing-1"})
	if err != nil {
		t.Fatal(err)
	}
	ignore := func(context.Context, *cluster.Msg[cluster.Raw]) error { return nil }
	n.SubscribeRaw("billing", "order.paid", ignore)
	cluster.HandleCall(n, func(context.Context, *cluster.Msg[outboxLookup]) (int, error) { return 0, nil })
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	r := catga(t.Context(), "", "__complete", "--server", s.url, "work", "")
	if !matches(`^billing.on.order.paid\njob\nprice.get\n:4`, r.out) {
		t.Errorf("the completions are %+v", r)
	}
	s.want(t, exitFailed, "use --persistent", "pause", "order.paid")
	if r := s.run(t, "pause", "order.paid", "--persistent"); r.code != 0 || r.err != "" {
		t.Errorf("pausing an event gave %+v", r)
	}
	s.want(t, 0, "catga resume order.paid --persistent", "resume", "billing.on.order.paid", "--persistent")
}

type outboxLookup struct{}

func (outboxLookup) Kind() string { return "catga.outbox.main" }
func (outboxLookup) Returns(int)  {}

func TestCompletion(t *testing.T) {
	s := newShop(t)
	close(s.free)
	s.send(t, "fail: no user ana")
	s.eventually(t, `no user`, "dead")
	id := document[[]groupDocument](t, s, 0, "dead")[0].ID[:shortID]
	for _, c := range []struct {
		want string
		args []string
	}{
		{`^job\nprice.get\n:4`, []string{"work", ""}},
		{`^job\nprice.get\n:4`, []string{"pause", ""}},
		{`^job\nprice.get\n:4`, []string{"dead", "ls", "--kind", ""}},
		{`^orders-1\norders-2\n:4`, []string{"nodes", ""}},
		{`^orders-1\norders-2\n:4`, []string{"send", "job", "--node", ""}},
		{`^:4`, []string{"work", "job", ""}},
		{`^` + id + `\t1 of job: no user .*\n:4`, []string{"dead", "replay", ""}},
		{`^` + id + `\t`, []string{"dead", "drop", "1", ""}},
	} {
		last := len(c.args) - 1 // the word that is typed
		args := append([]string{"__complete", "--server", s.url}, c.args[:last]...)
		r := catga(t.Context(), "", append(args, c.args[last])...)
		if r.code != 0 || !matches(c.want, r.out) {
			t.Errorf("%v completes to %s%s", c.args, r.out, r.err)
		}
	}
}
