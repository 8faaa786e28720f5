package msgstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// BenchmarkTimerWatchdog measures how long a node that has just become responsible takes to index a million timers. Later
// checks read only the new ones.
func BenchmarkTimerWatchdog(b *testing.B) {
	const timers = 1_000_000
	srv := natstest.Start(b)
	nc := natstest.Dial(b, srv.URL())
	s, err := Open(b.Context(), nc, Config{Cluster: "shop", Node: "a"})
	if err == nil {
		err = s.ProvisionWaits(b.Context())
	}
	header := nats.Header{
		wire.HeaderSchedule:       {wire.ScheduleAtPrefix + time.Now().Add(720*time.Hour).UTC().Format(time.RFC3339)},
		wire.HeaderScheduleTarget: {s.names.Subject(wire.Woken, Any.Destination("k"))},
	}
	body := []byte(strings.Repeat("x", 200)) // It also stands for the other headers.
	for i := 0; i < timers && err == nil; i++ {
		m := &nats.Msg{Subject: s.names.Subject(wire.Timer, fmt.Sprint(i)), Header: header, Data: body}
		if i%2000 == 1999 {
			_, err = nc.RequestMsgWithContext(b.Context(), m)
		} else {
			err = nc.PublishMsg(m)
		}
	}
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		w := s.NewWatchdog(Waits)
		if err := w.Check(b.Context()); err != nil || len(w.delayed.entries) != timers {
			b.Fatalf("%d timers are indexed: %v", len(w.delayed.entries), err)
		}
	}
}
