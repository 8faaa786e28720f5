// Plain takes part in a cluster with docs/internals/wire.md and a NATS client only. It prints one JSON object
// for each thing that it does. Usage: plain <url> <cluster>
//
// The nodes a and b handle test.note, and answer test.echo and test.refuse.
package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const limit = 30 * time.Second

type program struct {
	nc     *nats.Conn
	js     jetstream.JetStream
	prefix string            // catga.<cluster>.
	name   string            // of the cluster
	tokens map[string]string // of the nodes
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := run(ctx, os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, url, cluster string) error {
	nc, err := nats.Connect(url)
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	p := program{nc, js, "catga." + cluster + ".", cluster, map[string]string{}}
	for _, step := range []func(context.Context) error{p.members, p.work, p.mail, p.all, p.later, p.calls, p.ask, p.gather, p.deadLetters, p.service} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func say(what string, v any) {
	_ = json.NewEncoder(os.Stdout).Encode(map[string]any{"what": what, "is": v})
}

// members reads the records of the nodes.
func (p program) members(ctx context.Context) error {
	kv, err := p.js.KeyValue(ctx, "catga_"+p.name)
	if err != nil {
		return err
	}
	keys, err := kv.ListKeys(ctx)
	if err != nil {
		return err
	}
	handlers := map[string][]string{} // by node
	for key := range keys.Keys() {
		entry, err := kv.Get(ctx, key)
		if err != nil {
			return err
		}
		var record struct {
			ID    string   `json:"id"`
			Token string   `json:"token"`
			State string   `json:"state"`
			Kinds []string `json:"kinds"`
		}
		if err := json.Unmarshal(entry.Value(), &record); err != nil {
			return err
		}
		if record.State == "alive" {
			handlers[record.ID], p.tokens[record.ID] = record.Kinds, record.Token
		}
	}
	say("members", handlers)
	return nil
}

// publish stores a message and says whether it was stored before.
func (p program) publish(ctx context.Context, subject, body string, headers ...string) error {
	m := &nats.Msg{Subject: p.prefix + subject, Data: []byte(body), Header: nats.Header{}}
	for i := 0; i < len(headers); i += 2 {
		m.Header.Set(headers[i], headers[i+1])
	}
	ack, err := p.js.PublishMsg(ctx, m)
	if err != nil {
		return fmt.Errorf("%s: %w", subject, err)
	}
	say("stored "+strings.TrimPrefix(body, `{"Text":`), map[string]any{"stream": strings.TrimPrefix(ack.Stream, "catga_"+p.name+"_"), "repeat": ack.Duplicate})
	return nil
}

// work is for any node. Two messages with the same ID are one.
func (p program) work(ctx context.Context) error {
	if err := p.publish(ctx, "work.test.note", `{"Text":"work"}`); err != nil {
		return err
	}
	for range 2 {
		err := p.publish(ctx, "work.test.note", `{"Text":"once"}`, "Nats-Msg-Id", "plain.x-1", "colour", "red",
			"traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
		if err != nil {
			return err
		}
	}
	return p.publish(ctx, "work.test.note", `{"Text":"from"}`, "Catga-From", "outside", "Catga-Id", "order-7")
}

// mail is for one node.
func (p program) mail(ctx context.Context) error {
	return p.publish(ctx, "node.b.test.note", `{"Text":"mail"}`)
}

// all is for every node, or for some of them.
func (p program) all(ctx context.Context) error {
	if err := p.publish(ctx, "all.test.note", `{"Text":"all"}`); err != nil {
		return err
	}
	if err := p.publish(ctx, "all.test.note", `{"Text":"not a"}`, "Catga-Except", "a"); err != nil {
		return err
	}
	return p.publish(ctx, "all.test.note", `{"Text":"zone b"}`, "Catga-Select", "zone in (b,c),!canary")
}

// later is delayed.
func (p program) later(ctx context.Context) error {
	at := time.Now().Add(200 * time.Millisecond).UTC()
	return p.publish(ctx, "later."+hash("reminder")+"."+hash("work.test.note"), `{"Text":"later"}`, "Catga-Id", "reminder",
		"Nats-Schedule", "@at "+at.Format(time.RFC3339Nano), "Nats-Schedule-Target", p.prefix+"due.work.test.note",
		"Catga-Delay", rand.Text())
}

func hash(s string) string {
	h := fnv.New128a()
	h.Write([]byte(s))
	return hex.EncodeToString(h.Sum(nil))
}

// request makes a call and says what came.
func (p program) request(ctx context.Context, what, subject, body string, headers ...string) error {
	m := &nats.Msg{Subject: p.prefix + subject, Data: []byte(body), Header: nats.Header{}}
	for i := 0; i < len(headers); i += 2 {
		m.Header.Set(headers[i], headers[i+1])
	}
	answer, err := p.nc.RequestMsgWithContext(ctx, m)
	if err != nil {
		say(what, err.Error())
		return nil
	}
	say(what, outcome(answer))
	return nil
}

// outcome is the body of an answer, or why there is none.
func outcome(m *nats.Msg) any {
	text := m.Header.Get("Nats-Service-Error")
	if text == "" && len(m.Data) == 0 {
		return nil
	}
	if text == "" {
		return json.RawMessage(m.Data)
	}
	if len(m.Data) > 0 {
		text = string(m.Data)
	}
	return map[string]string{"error": text, "code": m.Header.Get("Nats-Service-Error-Code"), "refused": m.Header.Get("Catga-Call")}
}

func (p program) calls(ctx context.Context) error {
	for _, call := range [][]string{
		{"call any", "call.any.test.echo", `{"Text":"hello"}`},
		{"call b", "call.node.b." + p.tokens["b"] + ".test.echo", `{"Text":"hello"}`, "Content-Type", "application/json"},
		{"call without an answer", "call.node.a." + p.tokens["a"] + ".test.note", `{"Text":"called"}`},
		{"call that fails", "call.any.test.refuse", `{"Code":422,"Text":"no"}`},
		{"call that fails at length", "call.any.test.refuse", `{"Code":409,"Text":"two\nlines"}`},
		{"call with a broken body", "call.any.test.echo", `{`},
		{"call in another codec", "call.any.test.echo", `x`, "Content-Type", "application/x-unknown"},
		{"call of another version", "call.any.test.echo", `{}`, "Catga-Version", "9"},
		{"call of nobody", "call.any.test.none", `{}`},
	} {
		if err := p.request(ctx, call[0], call[1], call[2], call[3:]...); err != nil {
			return err
		}
	}
	// At most once: a call without a reply subject.
	return p.nc.Publish(p.prefix+"call.node.a."+p.tokens["a"]+".test.note", []byte(`{"Text":"at most once"}`))
}

// ask asks a node about a call that it has answered, and about one that it has never seen.
func (p program) ask(ctx context.Context) error {
	subject := p.prefix + "call.node.a." + p.tokens["a"] + ".test.echo"
	for _, what := range []string{"answered", "lost"} {
		sub, err := p.nc.SubscribeSync(p.nc.NewInbox())
		if err != nil {
			return err
		}
		if what == "answered" {
			if err := p.nc.PublishRequest(subject, sub.Subject, []byte(`{"Text":"again"}`)); err != nil {
				return err
			}
			if _, err := sub.NextMsgWithContext(ctx); err != nil {
				return err
			}
		}
		question := &nats.Msg{Subject: subject, Reply: sub.Subject, Header: nats.Header{"Catga-Call": {"is-with-you"}}}
		if err := p.nc.PublishMsg(question); err != nil {
			return err
		}
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		say("question about a call that is "+what, outcome(m))
		if err := sub.Unsubscribe(); err != nil {
			return err
		}
	}
	return nil
}

// gather calls every node that handles a kind.
func (p program) gather(ctx context.Context) error {
	inbox := p.nc.NewInbox()
	sub, err := p.nc.SubscribeSync(inbox)
	if err != nil {
		return err
	}
	if err := p.nc.PublishRequest(p.prefix+"call.all.test.echo", inbox, []byte(`{"Text":"all"}`)); err != nil {
		return err
	}
	nodes := map[string]bool{}
	for len(nodes) < 2 {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		var answer struct{ Node string }
		if err := json.Unmarshal(m.Data, &answer); err != nil {
			return err
		}
		nodes[answer.Node] = true
	}
	say("gather", nodes)
	return sub.Unsubscribe()
}

// deadLetters reads the dead letter of a message that cannot be decoded.
func (p program) deadLetters(ctx context.Context) error {
	if err := p.publish(ctx, "work.test.note", `{`, "Nats-Msg-Id", "plain.x-2"); err != nil {
		return err
	}
	c, err := p.js.OrderedConsumer(ctx, "catga_"+p.name+"_DEAD", jetstream.OrderedConsumerConfig{FilterSubjects: []string{p.prefix + "dead.test.note"}})
	if err != nil {
		return err
	}
	all, err := c.Messages()
	if err != nil {
		return err
	}
	defer all.Stop()
	m, err := all.Next(jetstream.NextContext(ctx))
	if err != nil {
		return err
	}
	h := m.Headers()
	say("dead letter", map[string]any{
		"body": string(m.Data()), "node": h.Get("Catga-Dead-Node") != "",
		"subject": strings.TrimPrefix(h.Get("Catga-Dead-Subject"), p.prefix), "attempts": h.Get("Catga-Dead-Attempts"),
		"reason": h.Get("Catga-Dead-Reason") != "", "id": h.Get("Catga-Id"),
	})
	return nil
}

// service looks at a node as the nats command does.
func (p program) service(ctx context.Context) error {
	m, err := p.nc.RequestWithContext(ctx, "$SRV.INFO."+p.name+".a", nil)
	if err != nil {
		return err
	}
	var info struct {
		ID        string `json:"id"`
		Endpoints []struct {
			Name string `json:"name"`
		} `json:"endpoints"`
	}
	if err := json.Unmarshal(m.Data, &info); err != nil {
		return err
	}
	say("service", info)
	return nil
}
