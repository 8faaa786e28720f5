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
	"github.com/catga/catga-go/internal/wire"
)

const probeRequest = "$JS.API.STREAM.CREATE."

// surveyInterrupter is a connection that calls interrupt before it sends one request, if it has sent another earlier.
type surveyInterrupter struct {
	net.Conn
	server        *server.Server
	after, before string
	interrupt     func()
	isArmed       bool
}

func (c *surveyInterrupter) InProcessConn() (_ net.Conn, err error) {
	c.Conn, err = c.server.InProcessConn()
	return c, err
}

func (c *surveyInterrupter) Write(p []byte) (int, error) {
	switch {
	case bytes.Contains(p, []byte(c.after)):
		c.isArmed = true
	case c.isArmed && bytes.Contains(p, []byte(c.before)):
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
			after:     probeRequest,
			before:    "$JS.API.STREAM.NAMES",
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

func TestStreamsThatAppearDuringThePlanCountOnce(t *testing.T) {
	const (
		total = 4 << 30 // The limit of natstest.Memory.
		free  = 400 << 20
	)
	o := Options{Cluster: "shop"}
	jobs := Config(o.Cluster, wire.Jobs, jetstream.StreamConfig{})
	var others []jetstream.StreamConfig
	for l := range wire.Layout() {
		if l.Stream != wire.Jobs {
			others = append(others, Config(o.Cluster, l.Stream, jetstream.StreamConfig{}))
		}
	}

	planJobs := func(isInterrupted bool) (size int64) {
		natstest.Bubble(t, func(t *testing.T) {
			mem := natstest.Memory(t)
			neighbor := mem.Dial(t)
			js, err := jetstream.New(neighbor)
			if err != nil {
				t.Fatal(err)
			}
			taken := jetstream.StreamConfig{Name: "taken", Storage: jetstream.MemoryStorage, MaxBytes: total - free}
			if _, err := js.CreateStream(t.Context(), taken); err != nil {
				t.Fatal(err)
			}

			createOthers := sync.OnceFunc(func() {
				if err := Ensure(t.Context(), neighbor, o, others...); err != nil {
					t.Error(err)
				}
			})
			if !isInterrupted {
				createOthers()
			}

			conn := &surveyInterrupter{
				server:    mem.Server,
				after:     "$JS.API.STREAM.INFO." + o.Cluster.Stream(wire.Waits),
				before:    probeRequest,
				interrupt: createOthers,
			}
			nc := natstest.Dial(t, "", nats.InProcessServer(conn))
			if err := Ensure(t.Context(), nc, o, jobs); err != nil {
				t.Fatal(err)
			}
			size = info(t, nc, jobs.Name).Config.MaxBytes
		})
		return size
	}

	if got, want := planJobs(true), planJobs(false); got != want {
		t.Errorf("the stream has %d bytes, want %d as if the others had existed before", got, want)
	}
}
