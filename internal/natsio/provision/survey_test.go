package provision

import (
	"bytes"
	"net"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// surveyInterrupter is a connection that calls interrupt before it lists the streams after a probe.
type surveyInterrupter struct {
	net.Conn
	server    *server.Server
	interrupt func()
	hasProbed bool
}

func (c *surveyInterrupter) InProcessConn() (_ net.Conn, err error) {
	c.Conn, err = c.server.InProcessConn()
	return c, err
}

func (c *surveyInterrupter) Write(p []byte) (int, error) {
	switch {
	case bytes.Contains(p, []byte("$JS.API.STREAM.CREATE.")):
		c.hasProbed = true
	case c.hasProbed && bytes.Contains(p, []byte("$JS.API.STREAM.NAMES")):
		c.interrupt()
	}
	return c.Conn.Write(p)
}

func TestStorageThatIsTakenDuringThePlanIsNotFree(t *testing.T) {
	const (
		total = 4 << 30 // The limit of natstest.Memory.
		free  = 400 << 20
		left  = 100 << 20
	)
	natstest.Bubble(t, func(t *testing.T) {
		mem := natstest.Memory(t)
		js, err := jetstream.New(mem.Dial(t))
		if err != nil {
			t.Fatal(err)
		}
		reserve := func(name string, size int64) {
			config := jetstream.StreamConfig{Name: name, Storage: jetstream.MemoryStorage, MaxBytes: size}
			if _, err := js.CreateStream(t.Context(), config); err != nil {
				t.Error(err)
			}
		}
		reserve("before", total-free)

		conn := &surveyInterrupter{
			server:    mem.Server,
			interrupt: sync.OnceFunc(func() { reserve("meanwhile", free-left) }),
		}
		nc := natstest.Dial(t, "", nats.InProcessServer(conn))
		if err := Ensure(t.Context(), nc, Options{}, jetstream.StreamConfig{Name: "planned"}); err != nil {
			t.Fatal(err)
		}

		if got := info(t, nc, "planned").Config.MaxBytes; got > left/spareShares {
			t.Errorf("the stream reserves %d of the last %d bytes, want a share at most", got, left)
		}
	})
}
