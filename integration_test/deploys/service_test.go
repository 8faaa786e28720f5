//go:build long

package deploys_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

const (
	// workTime is long enough that a process usually has running handlers when it is told to stop.
	workTime = 100 * time.Millisecond
	napTime  = time.Second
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

type serviceSpec struct{ ID, URL string }

// runService is the main function of a service with default settings.
func runService(spec serviceSpec) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	nc, err := cluster.Dial(ctx, spec.URL)
	if err != nil {
		return err
	}
	defer nc.Close()

	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: spec.ID, Log: log})
	if err != nil {
		return err
	}
	registerHandlers(n)

	return n.Run(ctx, func(ctx context.Context) error {
		fmt.Println("joined")
		<-ctx.Done()
		return nil
	})
}

func registerHandlers(n *cluster.Node) {
	cluster.Handle(n, work[invoice])
	cluster.Handle(n, work[thumbnail])
	cluster.Handle(n, work[webhook])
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
	began := time.Now()
	select {
	case <-time.After(workTime):
		natstest.Report(run{Item: item(m.Body), Began: began})
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
