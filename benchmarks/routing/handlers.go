package routing

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	natsmicro "github.com/nats-io/nats.go/micro"

	"github.com/catga/catga-go/cluster"
)

// The message kinds. The other sides use the same names as subjects, prefixed with "raw." or "micro.".
const (
	kindEcho  = "echo"  // returns the body of the request
	kindSlow  = "slow"  // like kindEcho, after slowTime
	kindMixed = "mixed" // like kindEcho, but one in mixedOf calls takes mixedTime
	kindJSON  = "json"  // has a JSON request and reply
	kindCast  = "cast"  // is only counted
	kindLoad  = "load"  // for gathers

	kindSink = "sink" // is stored, but not handled
	kindJob  = "job"  // has jobPlaces handler slots
	kindTask = "task" // has taskPlaces handler slots

	slowTime   = 5 * time.Millisecond
	mixedTime  = 20 * time.Millisecond
	mixedOf    = 200
	jobPlaces  = 256
	taskPlaces = 16 // the default
)

// storedKinds lists the kinds that are sent as durable messages.
var storedKinds = []string{kindSink, kindJob, kindTask}

func rawCall(kind string) string   { return "raw." + kind }
func microCall(kind string) string { return "micro." + kind }

// placesOf returns the number of handler slots for a durable kind.
func placesOf(kind string) int {
	if kind == kindJob {
		return jobPlaces
	}
	return taskPlaces
}

// quote and price are sent as JSON. They are about as large as the other bodies.
type quote struct {
	SKU      string `json:"sku"`
	Quantity int    `json:"quantity"`
	Customer string `json:"customer"`
	Currency string `json:"currency"`
	Note     string `json:"note"`
}

type price struct {
	Cents    int64  `json:"cents"`
	Currency string `json:"currency"`
	Note     string `json:"note"`
}

// Kind implements cluster.Message.
func (quote) Kind() string { return kindJSON }

// Returns implements cluster.Request.
func (quote) Returns(price) {}

func aQuote() quote {
	return quote{SKU: "A-4711", Quantity: 3, Customer: "customer-000042", Currency: "EUR", Note: "as soon as possible"}
}

func (q quote) price() price {
	return price{Cents: int64(q.Quantity) * 995, Currency: q.Currency, Note: q.Note}
}

// localCallee is a callee in this process. It serves all sides.
type localCallee struct {
	dial dialer
	nc   *nats.Conn // connection of the baselines
	js   jetstream.JetStream
	ends []func()

	casts   map[string]*castCounter // by side
	workers map[string]*worker      // by kind
	joined  int                     // number of workers started
}

func newLocalCallee(ctx context.Context, dial dialer) (c *localCallee, err error) {
	c = &localCallee{dial: dial, casts: map[string]*castCounter{}, workers: map[string]*worker{}}
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	if c.nc, err = c.conn(ctx); err != nil {
		return c, err
	}
	if c.js, err = jetstream.New(c.nc); err != nil {
		return c, err
	}
	control, err := c.conn(ctx)
	if err != nil {
		return c, err
	}
	for _, side := range castSides {
		c.casts[side] = &castCounter{nc: control, subject: castControl(side)}
	}
	if err := c.subscribeRaw(); err != nil {
		return c, err
	}
	if err := c.addService(ctx); err != nil {
		return c, err
	}
	if _, _, err = join(ctx, dial, "callee", &c.ends, c.register); err != nil {
		return c, err
	}
	for _, kind := range storedKinds {
		if err := c.startWorker(ctx, kind); err != nil {
			return c, err
		}
	}
	return c, c.nc.Flush()
}

// conn opens a connection, which c.close closes.
func (c *localCallee) conn(ctx context.Context) (*nats.Conn, error) {
	nc, err := c.dial(ctx)
	if err == nil {
		c.ends = append(c.ends, nc.Close)
	}
	return nc, err
}

func (c *localCallee) close() {
	for _, w := range c.workers {
		w.close()
	}
	for _, end := range slices.Backward(c.ends) {
		end()
	}
	c.ends = nil
}

// slowWork simulates a handler that waits for a database.
func slowWork() { <-time.After(slowTime) }

// mixedWork returns a function that blocks on one in mixedOf calls. Each side needs its own.
func mixedWork() func() {
	var n atomic.Int64
	return func() {
		if n.Add(1)%mixedOf == 0 {
			<-time.After(mixedTime)
		}
	}
}

// register adds the Catga handlers.
func (c *localCallee) register(n *cluster.Node) {
	echo := func(work func()) cluster.Handler {
		return func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			work()
			return cluster.Raw{Data: m.Body.Data}, nil
		}
	}
	n.HandleRaw(kindEcho, echo(func() {}))
	n.HandleRaw(kindSlow, echo(slowWork))
	n.HandleRaw(kindMixed, echo(mixedWork()))
	cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[quote]) (price, error) { return m.Body.price(), nil })
	n.HandleRaw(kindCast, func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
		c.casts[ours].count()
		return cluster.Raw{}, nil
	})
}

// subscribeRaw adds the handlers for plain nats.go.
func (c *localCallee) subscribeRaw() error {
	echo := func(work func()) nats.MsgHandler {
		return func(m *nats.Msg) {
			work()
			_ = m.Respond(m.Data) // If the reply is lost, the call fails.
		}
	}
	for subject, handler := range map[string]nats.MsgHandler{
		rawCall(kindEcho):  echo(func() {}),
		rawCall(kindSlow):  echo(slowWork),
		rawCall(kindMixed): echo(mixedWork()),
		rawCall(kindCast):  func(*nats.Msg) { c.casts[raw].count() },
	} {
		if _, err := c.nc.Subscribe(subject, handler); err != nil {
			return err
		}
	}
	return nil
}

// addService adds the handlers for nats.go/micro.
func (c *localCallee) addService(ctx context.Context) error {
	nc, err := c.conn(ctx)
	if err != nil {
		return err
	}
	svc, err := natsmicro.AddService(nc, natsmicro.Config{Name: "bench", Version: "1.0.0"})
	if err != nil {
		return err
	}
	c.ends = append(c.ends, func() { _ = svc.Stop() })
	echo := func(work func()) natsmicro.HandlerFunc {
		return func(r natsmicro.Request) {
			work()
			_ = r.Respond(r.Data())
		}
	}
	for kind, handler := range map[string]natsmicro.HandlerFunc{
		kindEcho:  echo(func() {}),
		kindSlow:  echo(slowWork),
		kindMixed: echo(mixedWork()),
		kindJSON: func(r natsmicro.Request) {
			var q quote
			if err := json.Unmarshal(r.Data(), &q); err != nil {
				_ = r.Error("400", err.Error(), nil)
				return
			}
			_ = r.RespondJSON(q.price())
		},
	} {
		if err := svc.AddEndpoint(kind, handler, natsmicro.WithEndpointSubject(microCall(kind))); err != nil {
			return err
		}
	}
	return nc.Flush()
}

func (c *localCallee) do(ctx context.Context, o order) (answer, error) {
	switch o.Do {
	case doMallocs:
		return answer{Mallocs: mallocs()}, nil
	case doHandle:
		took, err := c.handle(ctx, o)
		return answer{Nanos: took.Nanoseconds()}, err
	case doGather:
		return answer{}, c.startMany(ctx, o.N)
	}
	return answer{}, fmt.Errorf("unknown command %q", o.Do)
}
