package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

type mishap struct{ Fails, Panics bool }

func (mishap) Kind() string { return "mishap" }

func TestWarningsGoToTheDefaultLogger(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		var log natstest.Transcript
		defer slog.SetDefault(slog.Default())
		slog.SetDefault(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))

		n := newNode(t, natstest.Memory(t), cluster.Config{})
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[mishap]) error {
			if m.Body.Panics {
				panic("no luck")
			}
			if m.Body.Fails {
				return errors.New("no answer")
			}
			return nil
		})
		if err := n.Join(t.Context()); err != nil {
			t.Fatal(err)
		}
		send := func(m mishap) {
			if err := n.Send(t.Context(), cluster.Any(), m); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second) // A failing message has several attempts.
		}

		send(mishap{})
		if log.String() != "" {
			t.Errorf("a healthy node has logged %q", log.String())
		}
		send(mishap{Fails: true})
		if got := strings.Count(log.String(), "no answer"); got != 1 {
			t.Errorf("the failures are logged %d times, want once: %q", got, log.String())
		}
		send(mishap{Panics: true})
		if !strings.Contains(log.String(), `level=ERROR msg="handler panicked"`) {
			t.Errorf("the panic is not logged: %q", log.String())
		}

		for _, m := range []mishap{{}, {Fails: true}} {
			if err := n.Send(t.Context(), cluster.Any(), m, cluster.Unique("same")); err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.Count(log.String(), "dropped as a duplicate"); got != 1 {
			t.Errorf("the dropped message is logged %d times, want once: %q", got, log.String())
		}
	})
}
