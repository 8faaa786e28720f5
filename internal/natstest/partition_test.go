package natstest_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

func TestPartitionCutsOneServerOff(t *testing.T) {
	t.Parallel()
	c := natstest.StartPartitionable(t, 3)
	var conns []*nats.Conn
	for _, s := range c.Servers {
		nc := natstest.Dial(t, s.URL())
		if _, err := nc.Subscribe(s.Name(), func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
			t.Fatal(err)
		}
		conns = append(conns, nc)
	}
	reaches := func(from, to int) bool {
		_, err := conns[from].Request(c.Servers[to].Name(), nil, 300*time.Millisecond)
		return err == nil
	}
	for _, silent := range []bool{true, false} {
		natstest.Eventually(t, "all routes work", func() bool { return reaches(0, 1) && reaches(0, 2) })
		heal := c.Partition(c.Servers[0], silent)
		if !silent {
			time.Sleep(1500 * time.Millisecond) // The servers try to restore their routes after a second.
		}
		if reaches(0, 1) || reaches(2, 0) {
			t.Errorf("silent=%v: a message crossed the partition", silent)
		}
		natstest.Eventually(t, "both sides work", func() bool { return reaches(0, 0) && reaches(1, 2) })
		heal()
	}
	natstest.Eventually(t, "the partition has healed", func() bool { return reaches(0, 1) && reaches(0, 2) })
	if n := conns[0].Stats().Reconnects; n > 0 {
		t.Errorf("the client of the isolated server reconnected %d times", n)
	}
}
