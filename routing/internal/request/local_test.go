//go:build unix

package request

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/routing/internal/handler"
)

func TestClosedCallerStartsNoLocalHandler(t *testing.T) {
	nc := dial(t, natstest.Start(t).URL())
	c := caller(t, nc, viewOf(a1))
	c.Local = serve(t, nc, a1, 1, func(string) error { return nil })
	c.Close()
	if _, err := c.Call(t.Context(), to(a1), Request{Kind: "k"}); !errors.Is(err, outcome.ErrNotDelivered) {
		t.Errorf("got %v, want ErrNotDelivered", err)
	}
}

// A call to the own process ends like one over NATS, whatever happens to it.
func TestCallHereIsLikeAnyOther(t *testing.T) {
	srv := natstest.Start(t, natstest.ConfigText("max_payload: 1000"))
	self := Node{"a", "token"}
	nc := dial(t, srv.URL())
	froms := make(chan string, 20)
	handle := func(ctx context.Context, m *handler.Message) (handler.Answer, error) {
		froms <- m.From
		m.Data = append(m.Data[:0], strings.ToUpper(string(m.Data))...) // its own memory
		m.Header.Set("Handler", "yes")
		switch string(m.Data) {
		case "FAIL":
			return handler.Answer{}, &outcome.HandlerError{Code: 404, Message: "no such article"}
		case "PANIC":
			panic("a bug")
		case "LARGE":
			return handler.Answer{Data: make([]byte, 2000)}, nil
		case "SLOW":
			<-ctx.Done()
			return handler.Answer{}, ctx.Err()
		}
		return handler.Answer{Header: nats.Header{"Answer": {m.Header.Get("Question")}, "Catga-X": {"not sent"}}, Data: m.Data}, nil
	}
	server := listen(t, nc, self, map[string]*handler.Runner{"k": handler.New(handler.Kind{Name: "k", Handle: handle})})
	call := func(here *Server, r Request) string {
		caller := must(NewCaller(t.Context(), nc, cluster, self.ID, viewOf(self).State, nil))
		defer caller.Close()
		caller.Local = here
		timeout := 20 * time.Second
		if string(r.Data) == "slow" {
			timeout = 300 * time.Millisecond // Only this call is meant to time out.
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		data, header := string(r.Data), maps.Clone(r.Header)
		answer, err := caller.Call(ctx, to(self), r)
		if string(r.Data) != data || !reflect.DeepEqual(r.Header, header) {
			t.Errorf("the handler has changed the request %s", data)
		}
		failed, _ := errors.AsType[*outcome.HandlerError](err)
		return fmt.Sprintf("%.20q %v, unknown: %v, not delivered: %v, %+v", answer.Data, answer.Header["Answer"],
			errors.Is(err, outcome.ErrUnknown), errors.Is(err, outcome.ErrNotDelivered), failed)
	}
	for _, body := range []string{"ok", "fail", "panic", "large", "slow", strings.Repeat("x", 2000)} {
		r := Request{Kind: "k", Header: nats.Header{"Question": {"why"}}, Data: []byte(body)}
		if near, far := call(server, r), call(nil, r); near != far {
			t.Errorf("%.20s:\nhere      %s\nover NATS %s", body, near, far)
		}
	}
	for range len(froms) {
		if from := <-froms; from != self.ID {
			t.Errorf("from %q", from)
		}
	}
	if near, far := call(server, Request{Kind: "other"}), call(nil, Request{Kind: "other"}); near != far {
		t.Errorf("no handler:\nhere      %s\nover NATS %s", near, far)
	}
}

// It needs no NATS.
func TestCallHereWhileNATSIsAway(t *testing.T) {
	t.Parallel()
	srv := natstest.Start(t)
	self := Node{"a", "token"}
	nc := dial(t, srv.URL())
	caller := must(NewCaller(t.Context(), nc, cluster, self.ID, viewOf(self).State, nil))
	defer caller.Close()
	var ran runs
	caller.Local = serve(t, nc, self, 1, func(id string) error { ran.add(id); return nil })
	srv.Kill()
	if answer, err := caller.Call(t.Context(), to(self), Request{Kind: "k"}); err != nil || string(answer.Data) != self.ID {
		t.Errorf("%q, %v", answer.Data, err)
	}
	if _, err := caller.Call(t.Context(), to(Node{"a", "another incarnation"}), Request{Kind: "k"}); err == nil {
		t.Error("it took a call for another process")
	}
	caller.Local.Close()
	if _, err := call(t, caller, to(self), "after its end", false); err == nil || ran.of("after its end") > 0 {
		t.Errorf("a handler has run after the end of the node: %v", err)
	}
}
