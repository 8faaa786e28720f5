package natscli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// The newest server that nodes refuse, and the oldest that they accept.
const refused, accepted = "2.14.6", "2.14.7"

// buildRefused builds the server in oldserver. That is a module of its own,
// because a module has one version of nats-server.
func buildRefused(t *testing.T) natstest.Option {
	t.Helper()
	bin := filepath.Join(t.TempDir(), "nats-server")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", bin, "github.com/nats-io/nats-server/v2")
	build.Dir, build.Env = "oldserver", append(os.Environ(), "GOWORK=off")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build nats-server: %v\n%s", err, out)
	}
	return natstest.Program(bin)
}

// isRefused checks that start returns an error that says which server is too old, and which one to take.
func isRefused(t *testing.T, nc *nats.Conn, start func(*cluster.Node, context.Context) error) {
	t.Helper()
	n, err := cluster.New(nc, cluster.Config{Cluster: "old", Node: "a", Replicas: 1, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Handle(n, func(context.Context, *cluster.Msg[placeOrder]) error { return nil })
	err = start(n, bounded(t))
	if !errors.Is(err, cluster.ErrServerTooOld) {
		t.Errorf("it returned %v", err)
	} else if text := err.Error(); !strings.Contains(text, refused) || !strings.Contains(text, accepted) || strings.Contains(text, "\n") {
		t.Errorf("%q must name both versions, in a line", text)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

// Join and Observe refuse a server that loses messages, and leave nothing on it.
func TestRealServerThatIsTooOld(t *testing.T) {
	nc := natstest.Dial(t, natstest.Start(t, buildRefused(t)).URL())
	if v := nc.ConnectedServerVersion(); v != refused {
		t.Fatalf("the server is %s", v)
	}
	isRefused(t, nc, (*cluster.Node).Join)
	isRefused(t, nc, (*cluster.Node).Observe)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	for name := range js.StreamNames(bounded(t)).Name() {
		t.Errorf("stream %s was made", name)
	}
}

// A node sees that old servers have the streams, although it is connected to a new one.
func TestOldServersBehindANewOne(t *testing.T) {
	old := natstest.StartCluster(t, 2, buildRefused(t))
	answer, err := http.Get(old.Servers[0].MonitorURL() + "/varz")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	var is struct {
		Cluster struct {
			Port int `json:"cluster_port"`
		}
	}
	if err := json.NewDecoder(answer.Body).Decode(&is); err != nil {
		t.Fatal(err)
	}
	front := natstest.Start(t, natstest.Args("-js=false", "-n", "front", "-cluster_name", "test",
		"-cluster", "nats://"+natstest.Addrs(t, 1)[0], "-routes", fmt.Sprintf("nats://127.0.0.1:%d", is.Cluster.Port)))
	nc := natstest.Dial(t, front.URL())
	if v := nc.ConnectedServerVersion(); v == refused {
		t.Fatal("the server is old")
	}
	natstest.Eventually(t, "the route to the old servers works", func() bool {
		_, err := nc.Request("$JS.API.INFO", nil, time.Second)
		return err == nil
	})
	isRefused(t, nc, (*cluster.Node).Join) // which creates a stream
	isRefused(t, nc, (*cluster.Node).Join) // which finds it
}
