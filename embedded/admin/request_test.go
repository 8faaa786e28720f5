package admin

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// A user without a deadline learns what has not answered.
func TestSilenceIsNamed(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	s := start(t, embedded.Config{})
	if _, err := s.Conn().SubscribeSync("silent"); err != nil {
		t.Fatal(err)
	}
	err := requestJSON(t.Context(), s.Conn(), "silent", nil, nil)
	if !isTemporary(err) || !strings.Contains(err.Error(), "NATS has not answered silent in time") {
		t.Errorf("err %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := requestJSON(ctx, s.Conn(), "silent", nil, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("err %v", err)
	}
}

// While the servers elect a leader, a request to restore a stream gets no answer, and is gone.
func TestInsistRepeatsALostRequest(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	s := start(t, embedded.Config{})
	requests := 0
	if _, err := s.Conn().Subscribe("busy", func(m *nats.Msg) {
		if requests++; requests > 1 {
			_ = m.Respond([]byte(`{"done": true}`))
		}
	}); err != nil {
		t.Fatal(err)
	}
	var answer struct{ Done bool }
	if err := requestWithRetry(t.Context(), s.Conn(), "busy", nil, &answer); err != nil || !answer.Done {
		t.Errorf("answer %+v, %v", answer, err)
	}
	if _, err := s.Conn().Subscribe("refusing", func(m *nats.Msg) {
		_ = m.Respond([]byte(`{"error": {"code": 400, "err_code": 10130, "description": "stream name already in use, cannot restore"}}`))
	}); err != nil {
		t.Fatal(err)
	}
	if err := requestWithRetry(within(t, time.Minute), s.Conn(), "refusing", nil, nil); err == nil || !strings.Contains(err.Error(), "already in use") {
		t.Errorf("err %v", err)
	}
}

// A busy cluster takes seconds to begin a restore, and refuses the same request meanwhile.
func TestRestoreWaitsForALateAnswer(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	s, err := server.NewServer(&server.Options{DontListen: true, NoLog: true, NoSigs: true, NoSystemAccount: true}) // the test plays JetStream
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	nc, folder := natstest.Dial(t, "", nats.InProcessServer(s)), t.TempDir()
	asked := false
	_, err = nc.Subscribe("$JS.API.STREAM.RESTORE.s", func(m *nats.Msg) {
		answer := `{"error": {"code": 400, "err_code": 10130, "description": "stream name already in use, cannot restore"}}`
		if !asked {
			asked, answer = true, `{"deliver_subject": "chunks"}`
			time.Sleep(requestTimeout + requestTimeout/2) // the work
		}
		_ = m.Respond([]byte(answer))
	})
	_, chunks := nc.Subscribe("chunks", func(m *nats.Msg) { _ = m.Respond(nil) })
	if err := errors.Join(err, chunks,
		os.WriteFile(filepath.Join(folder, infoFile), []byte(`{"config": {"name": "s"}}`), 0o600),
		os.WriteFile(filepath.Join(folder, dataFile), []byte("messages"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	if err := restoreStream(within(t, time.Minute), nc, folder); err != nil {
		t.Error(err)
	}
}
