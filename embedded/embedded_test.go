package embedded

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/natsimpl/timers"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(childEnv); dir != "" {
		os.Exit(child(dir))
	}
	natstest.AsProgram(serveUntilCrash)
	natstest.AsRole(runTimedServer)
	// Otherwise the first test to start a server would decide the timers of all. An unknown nats-server keeps its own.
	_ = timers.SetElectionTimeout(defaultElectionTimeout)
	natstest.Main(m)
}

// start starts a server and closes it with the test.
func start(t testing.TB, cfg Config, opts ...nats.Option) *Server {
	t.Helper()
	s, err := Start(t.Context(), cfg, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func within(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// stream creates the stream S.
func stream(t testing.TB, nc *nats.Conn, storage jetstream.StorageType) (jetstream.JetStream, jetstream.Stream) {
	t.Helper()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	st, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Storage: storage})
	if err != nil {
		t.Fatal(err)
	}
	return js, st
}

func messages(t testing.TB, nc *nats.Conn) uint64 {
	t.Helper()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	st, err := js.Stream(t.Context(), "S")
	if err != nil {
		t.Fatal(err)
	}
	return st.CachedInfo().State.Msgs
}

// The names of these files are part of the storage format.
const (
	markerFile = "catga.json"
	lockFile   = "catga.lock"
	probeFile  = "catga.probe"
	stagingDir = "catga.grow"
	storeDir   = "jetstream"
)

func storeOf(cfg Config) string { return filepath.Join(cfg.Dir, storeDir) }

// localStream returns what a server says about its own replica of a stream.
func localStream(s *Server, name string) server.StreamDetail {
	return must(s.inst.ListStreams(server.JSzOptions{}))[name]
}
