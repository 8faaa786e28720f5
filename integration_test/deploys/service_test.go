//go:build long

package deploys_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

const (
	// workTime is long enough that a process usually has running handlers when it is told to stop.
	workTime = 100 * time.Millisecond
	// exportTime outlasts the deadline that a departure sets.
	exportTime = 4 * time.Second
	napTime    = time.Second
)

var foreignSource = cluster.Source{Stream: "ORDERS", Subject: "orders.>"}

// item identifies a message by its delivery path and its number there.
type item struct {
	Path string
	Seq  int
}

type (
	invoice    item
	thumbnail  item
	webhook    item
	export     item
	letter     item
	invalidate item
	deposit    item
	render     item
	paid       item
	checkout   item
	reminder   item
)

func (invoice) Kind() string    { return "invoice" }
func (thumbnail) Kind() string  { return "thumbnail" }
func (webhook) Kind() string    { return "webhook" }
func (export) Kind() string     { return "export" }
func (letter) Kind() string     { return "letter" }
func (invalidate) Kind() string { return "invalidate" }
func (deposit) Kind() string    { return "deposit" }
func (render) Kind() string     { return "render" }
func (paid) Kind() string       { return "paid" }
func (checkout) Kind() string   { return "checkout" }
func (reminder) Kind() string   { return "reminder" }

// payload matches all the messages above.
type payload interface {
	~struct {
		Path string
		Seq  int
	}
}

// run is the report of a handler that has finished.
type run struct {
	Item  item
	Began time.Time
}

// serviceSpec has either the URL of NATS or a server to embed.
type serviceSpec struct {
	ID     string
	URL    string
	Server *serverSpec
	// IsReturning is false for the first process with this ID, which cannot know what was broadcast before it.
	IsReturning bool
}

type serverSpec struct {
	Dir, Addr, Route string
	Peers            []string
}

// runService is the main function of a service with default settings. It fails if the service has raised an alarm.
func runService(spec serviceSpec) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	nc, disconnect, err := spec.connect(ctx, log)
	if err != nil {
		return err
	}
	defer disconnect()

	if err := createForeignStream(ctx, nc); err != nil {
		return err
	}

	var hasMissed atomic.Bool
	n, err := cluster.New(nc, cluster.Config{
		Cluster: clusterName, Node: spec.ID, Log: log, OnMissedBroadcasts: func() { hasMissed.Store(true) },
	})
	if err != nil {
		return err
	}
	registerHandlers(n)

	err = n.Run(ctx, func(ctx context.Context) error {
		fmt.Println("joined")
		<-ctx.Done()
		return nil
	})

	if hasMissed.Load() && spec.IsReturning {
		err = errors.Join(err, errors.New("OnMissedBroadcasts was called"))
	}
	for _, kind := range n.Stats() {
		if kind.Failed > 0 {
			err = errors.Join(err, fmt.Errorf("%d attempts of %s have failed: %s", kind.Failed, kind.Kind, kind.LastError))
		}
	}
	return err
}

func (spec serviceSpec) connect(ctx context.Context, log *slog.Logger) (nc *nats.Conn, disconnect func(), err error) {
	if spec.Server == nil {
		nc, err := cluster.Dial(ctx, spec.URL)
		return nc, nc.Close, err
	}

	srv, err := embedded.Start(ctx, embedded.Config{
		Name: spec.ID, Dir: spec.Server.Dir, Addr: spec.Server.Addr, Log: log,
		Cluster: embedded.Cluster{Name: clusterName, Addr: spec.Server.Route, Peers: spec.Server.Peers},
	})
	if err != nil {
		return nil, nil, err
	}
	return srv.Conn(), func() { _ = srv.Close() }, nil
}

func createForeignStream(ctx context.Context, nc *nats.Conn) error {
	js, _ := jetstream.New(nc) // Only options can make it fail.
	cfg := jetstream.StreamConfig{Name: foreignSource.Stream, Subjects: []string{foreignSource.Subject}, Replicas: 3}

	return natsio.Retry(ctx, nil, func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, cfg)
		return err
	})
}

func registerHandlers(n *cluster.Node) {
	cluster.Handle(n, work[invoice])
	cluster.Handle(n, work[thumbnail])
	cluster.Handle(n, work[webhook])
	cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[export]) error {
		return workFor(ctx, item(m.Body), exportTime)
	}, cluster.Concurrency(64))
	cluster.Handle(n, work[letter])
	cluster.Handle(n, work[invalidate])
	cluster.Handle(n, work[deposit])
	cluster.Handle(n, work[render], cluster.PerLane(func(string) cluster.LaneLimit { return cluster.LaneLimit{Concurrency: 2} }))
	cluster.Subscribe(n, "billing", work[paid])
	cluster.SubscribeStream(n, "import", foreignSource, work[paid])

	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[checkout]) (string, error) {
		return "done", work(ctx, m)
	})
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[reminder]) (string, error) {
		if err := jobs.Sleep(ctx, "nap", napTime); err != nil {
			return "", err
		}
		return "done", work(ctx, m)
	})
}

func work[T payload](ctx context.Context, m *cluster.Msg[T]) error {
	return workFor(ctx, item(m.Body), workTime)
}

func workFor(ctx context.Context, i item, d time.Duration) error {
	began := time.Now()
	select {
	case <-time.After(d):
		natstest.Report(run{Item: i, Began: began})
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
