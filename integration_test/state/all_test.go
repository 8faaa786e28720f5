package state_test

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

// interrupted is a connection to a server in this process. The first time that it sends a text, something else happens
// before.
type interrupted struct {
	net.Conn
	text   string
	before func()
}

func (c *interrupted) Write(p []byte) (int, error) {
	if c.before != nil && bytes.Contains(p, []byte(c.text)) {
		before := c.before
		c.before = nil
		before()
	}
	return c.Conn.Write(p)
}

type dialer func() (net.Conn, error)

func (d dialer) InProcessConn() (net.Conn, error) { return d() }

// All returns each value that was stored before, also one that changes while it reads.
func TestValueChangesWhileAllReads(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		s := accounts(t, srv.Dial(t))
		update := func(i int) {
			if _, err := s.Update(t.Context(), fmt.Sprint(i), pay(1)); err != nil {
				t.Error(err)
			}
		}
		const keys = 258
		for i := range keys {
			update(i)
		}
		reader := accounts(t, natstest.Dial(t, "", nats.InProcessServer(dialer(func() (net.Conn, error) {
			nc, err := srv.Server.InProcessConn()
			return &interrupted{nc, "next_by_subj", func() { update(0) }}, err
		}))))
		all, err := reader.All(t.Context())
		if len(all) != keys || err != nil {
			t.Errorf("%d of %d values, %v", len(all), keys, err)
		}
	})
}

// New keys that are written during a scan must not make up for the old ones that have moved to the end of the stream.
func TestAllFindsKeysThatMovePastNewOnes(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		srv := natstest.Memory(t)
		s, _ := openLogged[string](t, srv.Dial(t))
		update := func(keys ...string) {
			for _, key := range keys {
				_, err := s.Update(t.Context(), key, func(v *string) error { *v = strings.Repeat("x", 600<<10); return nil })
				if err != nil {
					t.Error(err)
				}
			}
		}
		update("old1", "old2")
		reader, _ := openLogged[string](t, natstest.Dial(t, "", nats.InProcessServer(dialer(func() (net.Conn, error) {
			nc, err := srv.Server.InProcessConn()
			return &interrupted{nc, "next_by_subj", func() { update("new1", "new2", "new3", "new4", "old1") }}, err
		}))))
		if all, err := reader.All(t.Context()); all["old1"] == "" || all["old2"] == "" || err != nil {
			t.Errorf("%d values, %v", len(all), err)
		}
	})
}
