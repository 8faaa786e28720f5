//go:build unix

package request

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
)

// A program that knows only nats.go calls any node, and reads errors as those of nats.go/micro.
func TestPlainClient(t *testing.T) {
	url := natstest.Start(t).URL()
	var ran runs
	for _, n := range []Node{a1, b1} {
		serve(t, dial(t, url), n, 1, func(id string) error {
			ran.add(id)
			if id == "bad" {
				return &outcome.HandlerError{Code: 404, Message: "no such order"}
			}
			return nil
		})
	}
	nc := dial(t, url)
	const subject = "catga.test.call.any.k"
	ask := func(body string) *nats.Msg { return must(nc.Request(subject, []byte(body), 10*time.Second)) }
	if m := ask("good"); len(m.Data) != 1 || m.Header != nil {
		t.Errorf("%+v", m)
	}
	if m := ask("bad"); m.Header.Get("Nats-Service-Error") != "no such order" || m.Header.Get("Nats-Service-Error-Code") != "404" {
		t.Errorf("%+v", m)
	}
	if err := nc.Publish(subject, []byte("unanswered")); err != nil {
		t.Error(err)
	}
	natstest.Eventually(t, "the message runs", func() bool { return ran.of("unanswered") == 1 })
	if ran.of("good") != 1 || ran.of("bad") != 1 {
		t.Errorf("%v", ran.n)
	}
}

// A request to all nodes reaches also those that do not handle its kind. They are silent.
func TestPlainClientCallsAll(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	serve(t, dial(t, url), a1, 1, func(string) error { return nil })
	other := handler.New(handler.Kind{Name: "other", Handle: func(context.Context, *handler.Message) (handler.Answer, error) { return handler.Answer{}, nil }})
	between := handler.New(handler.Kind{Name: "-between", Handle: func(context.Context, *handler.Message) (handler.Answer, error) {
		t.Error("a client may not ask that")
		return handler.Answer{}, nil
	}})
	b := dial(t, url)
	listen(t, b, b1, map[string]*handler.Runner{"other": other, "-between": between})
	nc := dial(t, url)
	inbox := nc.NewInbox()
	answers := must(nc.SubscribeSync(inbox + ".*"))
	for i, m := range []*nats.Msg{
		{Subject: "catga.test.call.all.k", Data: []byte("x")},
		{Subject: "catga.test.call.all.-between"},
		{Subject: "catga.test.call.all.k", Header: statusQueryHeader},
		{Subject: "catga.test.call.any.other"},
	} {
		m.Reply = fmt.Sprint(inbox, ".", i)
		if err := nc.PublishMsg(m); err != nil {
			t.Fatal(err)
		}
	}
	got := map[string]int{}
	for range 3 {
		m := must(answers.NextMsg(10 * time.Second))
		got[string(m.Data)+m.Header.Get(headerCall)]++
	}
	if got["a"] != 1 || got[statusNeverSeen] != 1 || got[""] != 1 { // b answers its own kind last, so it has seen the others
		t.Error(got)
	}
}

func TestHeaders(t *testing.T) {
	url := natstest.Start(t).URL()
	got := make(chan *handler.Message, 1)
	listen(t, dial(t, url), a1, map[string]*handler.Runner{"k": handler.New(handler.Kind{Name: "k", Handle: func(_ context.Context, m *handler.Message) (handler.Answer, error) {
		got <- m
		return handler.Answer{Header: nats.Header{"Color": {"blue"}, headerError: {"not an error"}}}, nil
	}})})
	c := caller(t, dial(t, url), viewOf(a1))
	sent := nats.Header{"Color": {"red"}, headerCall: {statusQuery}, "Nats-Msg-Id": {"1"}}
	answer, err := c.Call(t.Context(), to(a1), Request{Kind: "k", Header: sent})
	if err != nil || len(answer.Header) != 1 || answer.Header.Get("Color") != "blue" {
		t.Errorf("%v, %v", answer, err)
	}
	if m := <-got; m.From != "caller" || len(m.Header) != 1 || m.Header.Get("Color") != "red" {
		t.Errorf("%+v", m)
	}
	if len(sent) != 3 {
		t.Errorf("the headers of the request have changed: %v", sent)
	}
	m := &nats.Msg{Subject: "catga.test.call.any.k", Header: nats.Header{headerVersion: {"2"}}}
	if reply := must(c.nc.RequestMsg(m, 10*time.Second)); reply.Header.Get(headerCall) != statusVersion {
		t.Errorf("%v", reply.Header)
	}
}

// A node that registers again has another token. It gets nothing for the old one, and what it runs is
// still answered.
func TestListenAgain(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	running, finish := make(chan struct{}, 9), make(chan struct{})
	s := serve(t, dial(t, url), a1, 9, func(id string) error {
		if id == "slow" {
			running <- struct{}{}
			<-finish
		}
		return nil
	})
	c := caller(t, dial(t, url), viewOf(a1))
	result := make(chan error)
	go func() { _, err := call(t, c, to(a1), "slow", false); result <- err }()
	<-running
	a2 := Node{"a", "2"}
	for range 2 { // also with the same token
		if err := s.Listen(t.Context(), a2.Token); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := call(t, c, to(a1), "x", false); !errors.Is(err, outcome.ErrNotDelivered) {
		t.Errorf("the old token: %v", err)
	}
	close(finish)
	if err := <-result; err != nil {
		t.Errorf("the call that ran: %v", err)
	}
	if err := errors.Join(s.Drain(t.Context()), s.Unsubscribe(t.Context())); err != nil {
		t.Error(err)
	}
	if _, err := call(t, c, to(a2), "x", false); !errors.Is(err, outcome.ErrNotDelivered) {
		t.Errorf("after Drain: %v", err)
	}
	if err := s.Listen(t.Context(), a2.Token); err != nil {
		t.Fatal(err)
	}
	if _, err := call(t, c, to(a2), "x", false); err != nil {
		t.Errorf("after Drain and Listen: %v", err)
	}
}

// The NATS server tells only the connection that a user may not publish or subscribe.
func TestMissingPermission(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t, natstest.ConfigText(`authorization { users: [
		{ user: all, password: x }
		{ user: some, password: x, permissions: {
			publish: { deny: "catga.test.call.node.a.>" }
			subscribe: { deny: [ "catga.test.call.node.b.>", "catga.test.inbox.lonely.>" ] } } }
	] }`)).URL()
	as := func(user string) *nats.Conn { return natstest.Dial(t, url, nats.UserInfo(user, "x")) }
	serve(t, as("all"), a1, 9, func(string) error { return nil })
	c := caller(t, as("some"), viewOf(a1))
	start := time.Now()
	_, err := call(t, c, to(a1), "x", false)
	if !errors.Is(err, outcome.ErrNotDelivered) || !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), "catga.test.call.node.a.1.k") {
		t.Errorf("%v", err)
	}
	if d := time.Since(start); d > 5*time.Second {
		t.Errorf("it took %v", d)
	}
	s := NewServer(as("some"), cluster, "b", runner("b", 9, nil), nil)
	defer s.Close()
	for range 2 {
		if err := s.Listen(t.Context(), "1"); !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), "catga.test.call.node.b.1.>") {
			t.Errorf("listen: %v", err)
		}
	}
	if _, err := NewCaller(t.Context(), as("some"), cluster, "lonely", viewOf().State, nil); !errors.Is(err, nats.ErrPermissionViolation) {
		t.Errorf("new caller: %v", err)
	}
}

func TestTooLarge(t *testing.T) {
	url := natstest.Start(t).URL()
	listen(t, dial(t, url), a1, map[string]*handler.Runner{"k": handler.New(handler.Kind{Name: "k", Handle: func(context.Context, *handler.Message) (handler.Answer, error) {
		return handler.Answer{Data: make([]byte, 2<<20)}, nil
	}})})
	c := caller(t, dial(t, url), viewOf(a1))
	large := Request{Kind: "k", Data: make([]byte, 2<<20)}
	if _, err := c.Call(t.Context(), to(a1), large); !errors.Is(err, outcome.ErrTooLarge) || !errors.Is(err, outcome.ErrNotDelivered) {
		t.Errorf("call: %v", err)
	}
	if err := c.Cast(a1, large); !errors.Is(err, outcome.ErrTooLarge) || !errors.Is(err, outcome.ErrNotDelivered) {
		t.Errorf("cast: %v", err)
	}
	_, err := c.Call(t.Context(), to(a1), Request{Kind: "k"})
	if he, ok := errors.AsType[*outcome.HandlerError](err); !ok || he.Code != 413 {
		t.Errorf("an answer that is too large: %v", err)
	}
}

// Close ends the ctx of handlers. One that ignores it is left behind after a second.
func TestCloseEndsHandlers(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t).URL()
	var log bytes.Buffer
	running, cause, stubborn := make(chan struct{}, 9), make(chan error, 1), make(chan struct{})
	s := NewServer(dial(t, url), cluster, "a", map[string]*handler.Runner{
		"good": handler.New(handler.Kind{Name: "good", Handle: func(ctx context.Context, _ *handler.Message) (handler.Answer, error) {
			running <- struct{}{}
			<-ctx.Done()
			cause <- context.Cause(ctx)
			return handler.Answer{}, nil
		}}),
		"stubborn": handler.New(handler.Kind{Name: "stubborn", Handle: func(context.Context, *handler.Message) (handler.Answer, error) {
			running <- struct{}{}
			<-stubborn
			return handler.Answer{}, nil
		}}),
	}, slog.New(slog.NewTextHandler(&log, nil)))
	if err := s.Listen(t.Context(), "1"); err != nil {
		t.Fatal(err)
	}
	c := caller(t, dial(t, url), viewOf(a1))
	for kind := range s.kinds {
		if err := c.Cast(a1, Request{Kind: kind}); err != nil {
			t.Fatal(err)
		}
		<-running
	}
	s.Close()
	if err := <-cause; !errors.Is(err, outcome.ErrClosed) {
		t.Errorf("the cause is %v", err)
	}
	if text := log.String(); !strings.Contains(text, "ignore") || !strings.Contains(text, "stubborn") || strings.Contains(text, "good") {
		t.Errorf("the log says %q", text)
	}
	close(stubborn)
	s.Close()
}
