package isolation

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/natsimpl/serverlog"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// startPair starts two servers with routes between them, and returns the one whose log goes to intercept.
func startPair(t *testing.T, intercept func(string, []any) bool) (srv *server.Server) {
	t.Helper()
	for _, name := range []string{"peer", "isolated"} {
		o := &server.Options{
			ServerName: name, Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true,
			Cluster: server.ClusterOpts{Name: "pair", Host: "127.0.0.1", Port: server.RANDOM_PORT},
		}
		discard := slog.New(slog.DiscardHandler)
		log := serverlog.New(discard, discard, nil)
		if srv != nil {
			o.Routes = server.RoutesFromStr("nats-route://" + srv.ClusterAddr().String())
			log.Intercept = intercept
		}

		var err error
		srv, err = server.NewServer(o)
		if err != nil {
			t.Fatal(err)
		}
		log.Attach(srv)
		srv.Start()
		t.Cleanup(srv.Shutdown)
		if !srv.ReadyForConnections(time.Minute) {
			t.Fatalf("server %s has not started", name)
		}
	}
	natstest.Eventually(t, "the servers are connected", func() bool { return srv.NumRemotes() == 1 })
	return srv
}

func newSpawner(t *testing.T) func(func(context.Context)) {
	var tasks sync.WaitGroup
	t.Cleanup(tasks.Wait)
	return func(task func(context.Context)) { tasks.Go(func() { task(t.Context()) }) }
}

func TestFirstClientAfterAnIsolationIsAccepted(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	var isolator Isolator
	srv := startPair(t, isolator.Intercept)
	end, err := isolator.Begin(srv, nil, "withdrawn", newSpawner(t))
	if err != nil {
		t.Fatal(err)
	}

	// An Accept that was already under way can still take one client, which the next sweep would close.
	first, err := nats.Connect(srv.ClientURL(), nats.Timeout(time.Minute))
	if err == nil {
		first.Close()
	}

	_, err = nats.Connect(srv.ClientURL(), nats.Timeout(time.Minute))
	if err == nil || !strings.Contains(err.Error(), "withdrawn") {
		t.Errorf("Connect during the isolation = %v, want the reason of the isolation", err)
	}
	time.Sleep(acceptTimeout / 3) // The isolation must end while it waits for the next client.
	end()

	nc, err := nats.Connect(srv.ClientURL(), nats.Timeout(time.Minute))
	if err != nil {
		t.Fatalf("Connect after the isolation = %v, want nil", err)
	}
	nc.Close()
}

func TestIsolationIsConfirmedOnlyIfItHoldsTheDials(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	for wording, want := range map[string]error{dialFormat: nil, "Dialing route ": errors.ErrUnsupported} {
		t.Run(wording, func(t *testing.T) {
			t.Parallel()
			var isolator Isolator
			srv := startPair(t, func(format string, args []any) bool {
				return isolator.Intercept(strings.Replace(format, dialFormat, wording, 1), args)
			})
			end, err := isolator.disconnect(srv, nil, "withdrawn", newSpawner(t))
			if err != nil {
				t.Fatal(err)
			}
			defer end()

			if err := isolator.awaitHeldDial(); !errors.Is(err, want) {
				t.Errorf("awaitHeldDial() = %v, want %v", err, want)
			}
		})
	}
}

func TestCampaignsCanBeSuspendedOnlyIfTheRaftNodesAreFound(t *testing.T) {
	natstest.Scenario(t)
	srv, err := server.NewServer(&server.Options{
		ServerName: "a", Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, JetStream: true, StoreDir: t.TempDir(),
		Cluster: server.ClusterOpts{Name: "pair", Host: "127.0.0.1", Port: server.RANDOM_PORT},
		Routes:  server.RoutesFromStr("nats-route://127.0.0.1:0"), // JetStream needs a route, and this one leads nowhere.
	})
	if err != nil {
		t.Fatal(err)
	}
	if CanSuspendCampaigns(srv) {
		t.Error("CanSuspendCampaigns() = true without a Raft node, want false")
	}

	srv.Start()
	defer srv.Shutdown()
	if !CanSuspendCampaigns(srv) {
		t.Error("CanSuspendCampaigns() = false after the start, want true")
	}
}
