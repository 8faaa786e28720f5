package snapshot

import (
	"bytes"
	"context"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// While the servers elect a leader, a request to restore a stream gets no answer, and is gone.
func TestLostRequestIsRepeated(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	nc := natstest.Memory(t).Dial(t)
	requests := 0
	if _, err := nc.Subscribe("busy", func(m *nats.Msg) {
		if requests++; requests > 1 {
			_ = m.Respond([]byte(`{"done": true}`))
		}
	}); err != nil {
		t.Fatal(err)
	}
	var answer struct{ Done bool }
	if err := requestWithRetry(t.Context(), nc, natsio.RequestTimeout, "busy", nil, &answer); err != nil || !answer.Done {
		t.Errorf("answer %+v, %v", answer, err)
	}
	if _, err := nc.Subscribe("refusing", func(m *nats.Msg) {
		_ = m.Respond([]byte(`{"error": {"code": 400, "err_code": 10130, "description": "stream name already in use, cannot restore"}}`))
	}); err != nil {
		t.Fatal(err)
	}
	if err := requestWithRetry(t.Context(), nc, natsio.RequestTimeout, "refusing", nil, nil); err == nil || !strings.Contains(err.Error(), "already in use") {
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
	nc := natstest.Dial(t, "", nats.InProcessServer(s))
	asked := false
	_, err = nc.Subscribe("$JS.API.STREAM.RESTORE.s", func(m *nats.Msg) {
		answer := `{"error": {"code": 400, "err_code": 10130, "description": "stream name already in use, cannot restore"}}`
		if !asked {
			asked, answer = true, `{"deliver_subject": "chunks"}`
			time.Sleep(3 * natsio.RequestTimeout / 2) // the work
		}
		_ = m.Respond([]byte(answer))
	})
	_, chunks := nc.Subscribe("chunks", func(m *nats.Msg) { _ = m.Respond(nil) })
	if err := errors.Join(err, chunks); err != nil {
		t.Fatal(err)
	}
	open := func(context.Context) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("messages")), nil }
	if err := Restore(t.Context(), nc, Upload{Name: "s", Open: open}); err != nil {
		t.Error(err)
	}
}

// The server needs a fixed time for each message, and aborts the restore if a block takes it 5 s.
func TestBlocksAdaptToTheDisk(t *testing.T) {
	for _, perMessage := range []time.Duration{time.Microsecond, 2 * time.Millisecond, 40 * time.Millisecond, 200 * time.Millisecond} {
		stored, sent := 0, firstBlockEntries
		for range 100 {
			took := time.Duration(stored) * perMessage
			if took > 4*time.Second {
				t.Fatalf("with %v per message, a block takes %v", perMessage, took)
			}
			stored, sent = sent, nextBlockEntries(sent, took)
		}
		if perMessage == time.Microsecond && sent != maxBlockEntries {
			t.Errorf("a fast disk gets blocks of %d messages", sent)
		}
	}
}

func TestScanRejectsEveryTruncation(t *testing.T) {
	want := Entry{Name: "s.x", Time: -5, Seq: 7, Header: []byte("header"), Data: []byte("data")}
	var file bytes.Buffer
	w := NewWriter(&file)
	if err := errors.Join(w.Add(want), w.Flush(), w.Close()); err != nil {
		t.Fatal(err)
	}
	for size := range file.Len() + 1 {
		found := false
		err := Scan(bytes.NewReader(file.Bytes()[:size]), func(e Entry) error {
			found = reflect.DeepEqual(e, want)
			return nil
		})
		if whole := size == file.Len(); whole != (err == nil) || whole && !found || errors.Is(err, ErrFormat) {
			t.Errorf("%d of %d bytes: found %v, error %v", size, file.Len(), found, err)
		}
	}
}

func TestUploadKeepsItsRate(t *testing.T) {
	for _, tt := range []struct {
		rate, bytes int64
		took, want  time.Duration
	}{
		{0, 1 << 30, 0, 0},
		{1000, 500, 0, 500 * time.Millisecond},
		{1000, 1500, time.Second, 500 * time.Millisecond},
		{1000, 1500, time.Minute, 0},
		{1000, 1 << 30, 0, maxPause}, // The server gives up after 5 s.
	} {
		if got := (Upload{BytesPerSecond: tt.rate}).choosePause(tt.bytes, tt.took); got != tt.want {
			t.Errorf("%d bytes in %v at %d a second: a pause of %v, want %v", tt.bytes, tt.took, tt.rate, got, tt.want)
		}
	}
}
