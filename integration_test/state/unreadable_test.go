package state_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/state"
)

func wantNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestFailedReadIsNoAbsence(t *testing.T) {
	natstest.Heavy(t)
	natstest.Bubble(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		server, err := testbed.Start(ctx, testbed.Config{Dir: dir})
		wantNoError(t, err)
		t.Cleanup(server.Close)
		nc, err := cluster.Dial(ctx, "", nats.InProcessServer(server.NewLink("n")))
		wantNoError(t, err)
		t.Cleanup(nc.Close)
		s := accounts(t, nc)
		wantNoError(t, errorOf(s.Update(ctx, "eu.ann", pay(5))))

		// The server keeps a block open after a write.
		wantNoError(t, errors.Join(server.Stop(), server.Resume(ctx)))
		time.Sleep(time.Minute) // The clients reconnect.
		restore := natstest.BreakBlocks(t, dir, "KV_"+bucket)

		refuseEmpty := func(*account) error { return errors.New("no such account") }
		for call, err := range map[string]error{
			"Get":                errorOf(s.Get(ctx, "eu.ann")),
			"All":                errorOf(s.All(ctx)),
			"WithPrefix":         errorOf(s.WithPrefix(ctx, "eu.")),
			"Delete":             s.Delete(ctx, "eu.ann"),
			"Update that fails":  errorOf(s.Update(ctx, "eu.ann", refuseEmpty)),
			"Get of an operator": errorOf(statestores.Get(ctx, nc, "shop", "accounts", "eu.ann")),
		} {
			if !errors.Is(err, read.ErrUnreadable) {
				t.Errorf("%s returns %v, want ErrUnreadable", call, err)
			}
		}
		if _, err := s.Update(ctx, "eu.ann", pay(1)); err == nil {
			t.Error("Update has succeeded without reading the value")
		}
		if _, err := s.Get(ctx, "eu.bob"); !errors.Is(err, state.ErrNotFound) {
			t.Errorf("Get of a missing key returns %v, want ErrNotFound", err)
		}

		restore()
		if got, err := s.Get(ctx, "eu.ann"); got.Cents != 5 || err != nil {
			t.Errorf("afterwards, Get() = %v, %v, want 5 cents", got, err)
		}
	})
}

func TestOpenWarnsOfDeleteMarkers(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, nc := t.Context(), natstest.Memory(t).Dial(t)
		logOfOpen := func() string {
			var log bytes.Buffer
			handler := slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})
			wantNoError(t, errorOf(open[account](t, nc, cluster.Config{Log: slog.New(handler)})))
			return log.String()
		}
		if log := logOfOpen() + logOfOpen(); log != "" {
			t.Errorf("without markers, Open logs %s", log)
		}

		js, _ := jetstream.New(nc)
		stream, err := js.Stream(ctx, "KV_"+bucket)
		wantNoError(t, err)
		cfg := stream.CachedInfo().Config
		cfg.AllowMsgTTL = true
		cfg.SubjectDeleteMarkerTTL = time.Minute
		wantNoError(t, errorOf(js.UpdateStream(ctx, cfg)))
		if log := logOfOpen(); !strings.Contains(log, "delete markers") || !strings.Contains(log, "data_at_risk=true") {
			t.Errorf("Open logs %q, want a warning that delete markers put data at risk", log)
		}
	})
}
