// Command shop runs one process of a small real cluster for the dashboard's browser tests. It prints its address and
// exits when its standard input is closed.
//
//	shop nats ADDR DIR               a NATS server
//	shop peer N DIR PEERS            server N of a NATS cluster with the comma-separated PEERS
//	shop node NAME URL ADDR          a node that serves the dashboard with all actions allowed
//	shop node NAME URL ADDR read     a node that serves a read-only dashboard
//	shop node NAME URL ADDR mounted  like the first, below the path /ops/cluster
//	shop node NAME URL ADDR statuses like the first, with a job in each status
//	shop node NAME URL ADDR office   like the first, with jobs, backlogs and consumer groups to manage
//	shop node NAME URL ADDR features like the first, with every feature and no fault
//	shop node NAME URL ADDR gateway  like the first, with presence entries; NAME is gateway-N
//	shop node NAME URL ADDR stores   like the first, with values in state stores
//	shop node NAME URL ADDR tenants  like the first, with 5,000 schedules
//	shop node NAME URL ADDR trouble  like the first, with faults to find and repair
//	shop node NAME URL ADDR sagas    the same, with faults that cause neither a backlog nor a dead letter
//
// If DASHBOARD_FILES names a directory, such as dashboard/web, a node rereads the static files from it for each request.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
)

// hostileText exposes a dashboard that renders user data as HTML. It also contains quotes, a line break and
// right-to-left text.
const hostileText = "<img src=x onerror=\"document.title='harmed'\">'\"\nשלום \u202e</td><script>document.title='harmed'</script>"

// Order is a message that succeeds immediately, or fails permanently if Reason is set.
type Order struct{ Customer, Reason string }

// Kind implements cluster.Message.
func (Order) Kind() string { return "order.place" }

func main() {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	err := errors.New("usage: shop nats ADDR DIR | shop peer N DIR PEERS | shop node NAME URL ADDR [read|mounted|statuses|office|features|gateway|tenants|trouble|sagas]")
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "nats":
		err = runNATS(ctx, embedded.Config{Addr: args[1], Dir: args[2]})
	case len(args) == 4 && args[0] == "peer":
		err = runPeer(ctx, args[1], args[2], strings.Split(args[3], ","))
	case len(args) > 3 && args[0] == "node":
		err = runNode(ctx, args[1], args[2], args[3], strings.Join(args[4:], " "))
	}
	if err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func runPeer(ctx context.Context, number, dir string, peers []string) error {
	n, err := strconv.Atoi(number)
	if err != nil || n < 1 || n > len(peers) {
		return fmt.Errorf("%q is not a number from 1 to %d", number, len(peers))
	}
	return runNATS(ctx, embedded.Config{
		Name: "nats-" + number, Dir: dir, Cluster: embedded.Cluster{Name: "shop", Addr: peers[n-1], Peers: peers},
	})
}

func runNATS(ctx context.Context, cfg embedded.Config) error {
	srv, err := embedded.Start(ctx, cfg)
	if err != nil {
		return err
	}
	defer srv.Close()
	fmt.Println(srv.ClientURL())
	<-ctx.Done()
	return nil
}

func runNode(ctx context.Context, name, url, addr, mode string) error {
	nc, err := cluster.Dial(ctx, url)
	if err != nil {
		return err
	}
	defer nc.Close()

	var lease time.Duration
	if mode == "gateway" {
		lease = 2 * time.Minute // A hung gateway must stay a member while a test looks at it.
	}

	n, err := cluster.New(nc, cluster.Config{
		Cluster: "shop", Node: name, Endpoint: hostileText, Lease: lease,
		Metadata: map[string]string{
			"service": "orders", "zone": hostileText, "version": "1.0" + hostileText,
			hostileText: hostileText,
		},
	})
	if err != nil {
		return err
	}
	defer func() { _ = n.Close() }()
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[Order]) error {
		if m.Body.Reason != "" {
			return cluster.Permanent(errors.New(m.Body.Reason))
		}
		return nil
	})
	cluster.Lead(n, "payouts", func(ctx context.Context, _ cluster.Term) error {
		<-ctx.Done()
		return nil
	})
	mux, seed := http.NewServeMux(), func(context.Context, *cluster.Node) error { return nil }
	switch mode {
	case "statuses":
		handleBackOffice(n)
		jobs.Handle(n, runBooking)
		seed = seedBookings
	case "office":
		handleBackOffice(n)
		seed = seedBackOffice
	case "features":
		handleBackOffice(n)
		tasks := handleFeatures(n)
		seed = func(ctx context.Context, n *cluster.Node) error { return seedFeatures(ctx, n, tasks) }
	case "gateway":
		if err := addGatewayEntries(n); err != nil {
			return err
		}
	case "stores":
		seed = seedStores
	case "tenants":
		tasks := handleFeatures(n)
		seed = func(ctx context.Context, n *cluster.Node) error { return seedTenants(ctx, n, tasks) }
	case "trouble":
		t := &trouble{}
		t.handle(n)
		mux.Handle("POST /repair/{name}", t)
		seed = t.seed
	case "sagas":
		in := &incidents{}
		in.handle(n)
		mux.Handle("POST /repair/{name}", in)
		seed = in.seed
	}
	if err := n.Join(ctx); err != nil {
		return err
	}
	if err := seed(ctx, n); err != nil {
		return err
	}
	if err := n.Schedule(ctx, "nightly", "0 3 * * *", Order{}); err != nil {
		return err
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	cfg := dashboard.Config{
		Authorize: func(*http.Request, dashboard.Action) error { return nil },
		Enable: []dashboard.Action{
			dashboard.Run, dashboard.Signal, dashboard.Discard, dashboard.Seek, dashboard.Configure, dashboard.Retire,
			dashboard.StateValues,
		},
	}
	if mode == "read" {
		cfg = dashboard.Config{}
	}
	if dir := os.Getenv("DASHBOARD_FILES"); dir != "" {
		cfg.Files = os.DirFS(dir)
	}
	var mount string
	if mode == "mounted" {
		mount = "/ops/cluster"
	}
	mux.Handle(mount+"/", http.StripPrefix(mount, dashboard.Handler(n, cfg)))
	srv := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	defer srv.Close()
	go func() { _ = srv.Serve(l) }()
	fmt.Printf("http://%s%s/\n", l.Addr(), mount)
	return sendOrders(ctx, n)
}

// sendOrders sends orders until ctx is done. The first four orders from orders-1 become dead letters.
func sendOrders(ctx context.Context, n *cluster.Node) error {
	var reasons []string
	if n.ID() == "orders-1" {
		reasons = []string{
			"the bank answered 502", "the bank answered 502", "the bank answered 502",
			"no user ana@example.com " + hostileText,
		}
	}
	for i, tick := 0, time.Tick(100*time.Millisecond); ; i++ {
		order := Order{Customer: "ana@example.com " + hostileText}
		if i%10 == 0 { // one key is handled sequentially, so a higher rate would build a backlog on a busy machine
			_ = n.Send(ctx, cluster.Key("order-17"), order) // errors are expected while NATS is down
		}
		if len(reasons) > 0 {
			order.Reason, reasons = reasons[0], reasons[1:]
		}
		_ = n.Send(ctx, cluster.Any(), order)
		select {
		case <-tick:
		case <-n.Done():
			return n.Err()
		case <-ctx.Done():
			return nil
		}
	}
}
