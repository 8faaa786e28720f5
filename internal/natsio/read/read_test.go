package read

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

// A message that is not there is removed, or the leader does not have it yet.
func TestFind(t *testing.T) {
	nc := natstest.Memory(t).Dial(t)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "X", Subjects: []string{"x"}, Storage: jetstream.MemoryStorage, AllowDirect: true})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := js.Publish(t.Context(), "x", []byte("hello")); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.DeleteMsg(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	for seq, want := range map[uint64]bool{1: true, 2: false, 3: true} {
		m, ok, err := Find(t.Context(), nc, "X", seq)
		if err != nil || ok != want || ok && (m.Seq != seq || string(m.Data) != "hello") {
			t.Errorf("%d: %+v, %v, %v", seq, m, ok, err)
		}
	}
	if _, ok, err := Find(t.Context(), nc, "X", 4); ok || err == nil {
		t.Errorf("a message that is not there yet: %v, %v", ok, err)
	}
}

// Any sender can use the headers of the server, and a program without a library can store headers
// that nobody can read. All messages are found, and as they are.
func TestHeadersOfOthers(t *testing.T) {
	server := natstest.Memory(t)
	nc := server.Dial(t)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "X", Subjects: []string{"x"}, Storage: jetstream.MemoryStorage, AllowDirect: true})
	if err != nil {
		t.Fatal(err)
	}
	headers := []string{
		"", "Status: 204", "Status: 404", "Status: 503", "Status: paid", "Nats-Sequence: 1", "Nats-Last-Sequence: 77", "Nats-Subject: y",
		"no colon", "\r\n", "\r\nStatus: 408", "Color: red",
	}
	raw, err := server.Server.InProcessConn()
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	go func() { _, _ = io.Copy(io.Discard, raw) }()
	write := func(format string, args ...any) {
		if _, err := fmt.Fprintf(raw, format+"\r\n", args...); err != nil {
			t.Fatal(err)
		}
	}
	write(`CONNECT {"verbose":false,"headers":true}`)
	for i, h := range headers {
		block := fmt.Sprintf("NATS/1.0\r\n%s\r\n\r\n", h)
		body := fmt.Sprint(i + 1)
		write("HPUB x %d %d\r\n%s%s", len(block), len(block)+len(body), block, body)
	}
	natstest.Eventually(t, "all are stored", func() bool {
		i, err := s.Info(t.Context())
		return err == nil && i.State.Msgs == uint64(len(headers))
	})

	seq, pages := uint64(0), 0
	for take := func(m Message) {
		if seq++; m.Seq != seq || string(m.Data) != fmt.Sprint(seq) || m.Subject != "x" {
			t.Fatalf("%q: %+v, want message %d", headers[seq-1], m, seq)
		}
	}; ; pages++ {
		page, err := Page(t.Context(), nc, "X", Query{Seq: seq + 1, NextBySubj: "x", Batch: 100})
		if err != nil {
			t.Fatalf("after %d: %v", seq, err)
		}
		for _, m := range page {
			take(m)
		}
		m, ok, err := Get(t.Context(), nc, "X", Query{Seq: seq + 1, NextBySubj: "x"})
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			break
		}
		take(m)
	}
	if seq != uint64(len(headers)) || pages > 4 {
		t.Errorf("%d of %d messages are found, in %d pages", seq, len(headers), pages)
	}
	for i, h := range headers {
		if m, ok, err := Find(t.Context(), nc, "X", uint64(i+1)); err != nil || !ok || string(m.Data) != fmt.Sprint(i+1) {
			t.Errorf("%q: %+v, %v, %v", h, m, ok, err)
		}
	}
}

// A server that many nodes read at once is slow, but it answers.
func TestSlowPage(t *testing.T) {
	const changes = 5
	for _, c := range []struct {
		what  string
		every time.Duration
		read  int
	}{
		{"slow", natsio.RequestTimeout * 3 / 4, changes},
		{"silent", natsio.RequestTimeout * 5 / 4, 0},
	} {
		t.Run(c.what, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				nc := scriptAPI(t, func(string) (string, time.Duration) { return `{"config":{"allow_direct":true}}`, 0 }).Conn()
				_, err := nc.Subscribe("$JS.API.DIRECT.GET.KV_catga_test", func(m *nats.Msg) {
					for i := range changes + 1 {
						time.AfterFunc(time.Duration(i+1)*c.every, func() {
							answer := nats.NewMsg(m.Reply)
							if i == changes {
								answer.Header.Set("Status", "204")
							} else {
								answer.Header.Set("Nats-Stream", "KV_catga_test")
								answer.Header.Set("Nats-Subject", fmt.Sprint("$KV.catga_test.node.", i))
								answer.Header.Set("Nats-Sequence", fmt.Sprint(i+1))
								answer.Header.Set("Nats-Last-Sequence", fmt.Sprint(i))
							}
							_ = nc.PublishMsg(answer)
						})
					}
				})
				if err != nil {
					t.Fatal(err)
				}
				read, err := Page(t.Context(), nc, "KV_catga_test", Query{Seq: 1, NextBySubj: ">", Batch: changes})
				if len(read) != c.read || (err == nil) != (c.read > 0) {
					t.Errorf("read %d messages, not %d: %v", len(read), c.read, err)
				}
				time.Sleep(time.Minute) // until the server has sent everything
			})
		})
	}
}
