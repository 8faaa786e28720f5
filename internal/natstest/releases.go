package natstest

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// ackDeadline is that of Catga's consumers. NATS itself redelivers a younger message if it finds that the receiver is gone.
const ackDeadline = 15 * time.Second

// delivery identifies a message of a consumer.
type delivery struct {
	stream   string
	consumer string
	seq      uint64
}

// RequireReleases watches the acks of a test, and returns a function for its end. That function fails the test if a message
// was redelivered without a negative ack, which means that it has waited for its ack deadline. Unlike the delay itself, a busy
// machine cannot cause that.
func RequireReleases(t testing.TB, nc *nats.Conn) (check func()) {
	t.Helper()
	var mu sync.Mutex
	released := map[delivery]bool{}
	redelivered := map[delivery]bool{}

	sub, err := nc.Subscribe("$JS.ACK.>", func(ack *nats.Msg) {
		meta, err := (&nats.Msg{Reply: ack.Subject, Sub: ack.Sub}).Metadata()
		if err != nil {
			t.Errorf("cannot parse the subject %s: %v", ack.Subject, err)
			return
		}

		mu.Lock()
		defer mu.Unlock()
		d := delivery{meta.Stream, meta.Consumer, meta.Sequence.Stream}
		if bytes.HasPrefix(ack.Data, []byte("-NAK")) {
			released[d] = true
		} else if meta.NumDelivered > 1 && time.Since(meta.Timestamp) >= ackDeadline {
			redelivered[d] = true
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}

	return func() {
		t.Helper()
		closed := make(chan struct{})
		sub.SetClosedHandler(func(string) { close(closed) })
		if err := sub.Drain(); err != nil {
			t.Fatal(err)
		}
		<-closed

		mu.Lock()
		defer mu.Unlock()
		for d := range redelivered {
			if !released[d] {
				t.Errorf("message %d of %s has waited for its ack deadline, want a release", d.seq, d.consumer)
			}
		}
	}
}
