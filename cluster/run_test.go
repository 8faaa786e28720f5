package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// orders is a service whose methods are handlers.
type orders struct{ prices map[string]price }

func (o *orders) Greet(_ context.Context, m *cluster.Msg[greeting]) error {
	fmt.Println(m.Body.Text)
	return nil
}

func (o *orders) Price(_ context.Context, m *cluster.Msg[getPrice]) (price, error) {
	p, ok := o.prices[m.Body.SKU]
	if !ok {
		return price{}, &cluster.HandlerError{Code: 404, Message: "no such article"}
	}
	return p, nil
}

// Size is no handler.
func (o *orders) Size() int { return len(o.prices) }

func TestRegisterAddsHandlerMethods(t *testing.T) {
	natstest.Scenario(t)
	var got natstest.Transcript
	d := newDemo()
	defer d.end()
	n := d.join("orders-1", func(n *cluster.Node) {
		cluster.Register(n, &orders{prices: map[string]price{"a": {250}}})
	})
	p, err := cluster.Call(d.ctx, n, cluster.Any(), getPrice{"a"})
	got.Println(p.Cents, err)
	_, err = cluster.Call(d.ctx, n, cluster.Any(), getPrice{"b"})
	failed, _ := errors.AsType[*cluster.HandlerError](err)
	got.Println(failed.Code, failed.Message)
	got.Want(t,
		"250 <nil>",
		"404 no such article",
	)
}

type (
	wrongBody    struct{}
	wrongResult  struct{}
	wrongAnswer  struct{}
	wrongMessage struct{}
	noHandler    struct{}
)

func (wrongBody) Greet(context.Context, greeting) error                        { return nil }
func (wrongResult) Greet(context.Context, *cluster.Msg[greeting]) string       { return "" }
func (wrongAnswer) Price(context.Context, *cluster.Msg[getPrice]) (int, error) { return 0, nil }
func (wrongMessage) Add(context.Context, *cluster.Msg[int]) error              { return nil }
func (noHandler) Size() int                                                    { return 0 }

func TestRegisterNamesWhatDoesNotFit(t *testing.T) {
	natstest.Scenario(t)
	d := newDemo()
	defer d.end()
	for want, service := range map[string]any{
		"the service is nil":                    nil,
		"Greet takes cluster_test.greeting":     wrongBody{},
		"Greet must return an error":            wrongResult{},
		"needs the method Returns(int)":         wrongAnswer{},
		"Add takes int, which is not a message": wrongMessage{},
		"has no exported method such as":        noHandler{},
		"orders has no exported method such as": orders{},
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("%T: %q must contain %q", service, got, want)
				}
			}()
			cluster.Register(d.node("n"), service)
		}()
	}
}

// nearMisses has one handler, a helper for the same kind, and two methods that Register cannot use.
type nearMisses struct{}

func (nearMisses) Greet(context.Context, *cluster.Msg[greeting]) error      { return nil }
func (nearMisses) Validate(*cluster.Msg[greeting]) error                    { return nil }
func (*nearMisses) OnPointer(context.Context, *cluster.Msg[anyValue]) error { return nil }
func (nearMisses) ByValue(context.Context, cluster.Msg[getPrice]) error     { return nil }

func TestRegisterWarnsOfSkippedMethods(t *testing.T) {
	var log natstest.Transcript
	cluster.Register(newNode(t, natstest.Memory(t), cluster.Config{Log: log.WarnLogger()}), nearMisses{})
	for text, want := range map[string]int{"OnPointer": 1, "pointer receiver": 1, "ByValue": 1, "Validate": 0, "Greet": 0} {
		if got := log.Count(text); got != want {
			t.Errorf("the log mentions %q %d times, want %d", text, got, want)
		}
	}
}

func TestRunWaitsForTheShutdownTimeout(t *testing.T) {
	for timeout, finishes := range map[time.Duration]bool{0: false, 2 * time.Minute: true, -1: true} {
		natstest.Bubble(t, func(t *testing.T) {
			ctx, sigterm := context.WithCancel(t.Context())
			defer sigterm()
			n := newNode(t, natstest.Memory(t), cluster.Config{ShutdownTimeout: timeout})
			cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[greeting]) error {
				sigterm()
				select {
				case <-time.After(40 * time.Second):
				case <-ctx.Done():
				}
				return ctx.Err()
			})
			err := n.Run(ctx, func(ctx context.Context) error {
				err := n.Send(t.Context(), cluster.Any(), greeting{})
				<-ctx.Done()
				return err
			})
			if finishes && err != nil || !finishes && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("with ShutdownTimeout %v, Run returned %v", timeout, err)
			}
		})
	}
}

func TestRunEndsAndSaysWhy(t *testing.T) {
	natstest.Scenario(t)
	d := newDemo()
	defer d.end()
	ended, end := context.WithCancel(t.Context())
	end()
	if err := d.node("a").Run(ended, nil); err != nil {
		t.Errorf("it was told to end while it joined: %v", err)
	}
	late, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	if err := d.node("a").Run(late, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("it had no time to join: %v", err)
	}
	broken := errors.New("the port is in use")
	n := d.node("b")
	if err := n.Run(t.Context(), func(context.Context) error { return broken }); !errors.Is(err, broken) || n.Status().Live {
		t.Errorf("%v, and live: %v", err, n.Status().Live)
	}
	n = d.node("c")
	err := n.Run(t.Context(), func(ctx context.Context) error {
		if err := d.node("c").Run(ctx, nil); !errors.Is(err, cluster.ErrNodeTaken) {
			t.Errorf("two nodes with one id: %v", err)
		}
		go n.Close() // other code ends the node
		<-ctx.Done()
		return ctx.Err()
	})
	if err != nil {
		t.Errorf("it was closed: %v", err)
	}
}
