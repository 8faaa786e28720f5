package main

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"net/http"
	"strconv"
	"sync"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/state"
)

// The values in the state stores.
type (
	order struct {
		ID       string   `json:"id"`
		Customer string   `json:"customer"`
		Item     string   `json:"item"`
		Cents    int      `json:"cents"`
		Number   int      `json:"number,omitempty"` // position among the customer's orders
		Steps    []string `json:"steps"`            // received, paid, shipped
	}
	customer struct{ Orders, Cents int }
)

// The messages. pay and ship use the customer as their key, so each customer's orders are handled sequentially.
type (
	pay        struct{ Order string }
	ship       struct{ Order string }
	shipped    struct{ Item string } // broadcast to all nodes
	makeReport struct{}              // sent by the nightly schedule
)

func (pay) Kind() string        { return "order.pay" }
func (ship) Kind() string       { return "order.ship" }
func (shipped) Kind() string    { return "order.shipped" }
func (makeReport) Kind() string { return "report.make" }

// service holds the state of one process. Its exported methods are the handlers that cluster.Register finds.
type service struct {
	node      *cluster.Node
	orders    *state.Store[order]
	customers *state.Store[customer]
	prices    *state.Store[int] // in cents, by item

	mu      sync.Mutex
	price   map[string]int // local cache of all prices; nil until the first load
	shipped map[string]int // shipments by item since this process started
}

func (s *service) open(ctx context.Context) (err error) {
	if s.orders, err = state.Open[order](ctx, s.node, "orders"); err != nil {
		return err
	}
	if s.customers, err = state.Open[customer](ctx, s.node, "customers"); err != nil {
		return err
	}
	s.prices, err = state.Open[int](ctx, s.node, "prices")
	return err
}

// ready fails the readiness probe until the price cache is loaded.
func (s *service) ready() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.price == nil {
		return errors.New("prices are not loaded yet")
	}
	return nil
}

// followPrices keeps all prices in memory, so that reading one costs no round trip to NATS.
func (s *service) followPrices(ctx context.Context) error {
	for batch, err := range s.prices.WatchPrefix(ctx, "") {
		if batch == nil {
			return err
		}
		if err != nil {
			log.Print(err) // One price is malformed, and the batch has the others.
		}
		s.applyPrices(batch)
	}
	return ctx.Err()
}

func (s *service) applyPrices(batch []state.Change[int]) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.price == nil { // The first batch is complete.
		s.price = map[string]int{}
	}
	for _, change := range batch {
		if change.Deleted {
			delete(s.price, change.Key)
		} else {
			s.price[change.Key] = change.Value
		}
	}
}

// Pay charges the customer and enqueues the shipment. A client that repeats its request after the deduplication window
// causes a second message, so the order's recorded steps decide what is left to do.
func (s *service) Pay(ctx context.Context, m *cluster.Msg[pay]) error {
	o, err := s.orders.Get(ctx, m.Body.Order)
	if err == nil && len(o.Steps) == 1 {
		err = s.charge(ctx, m, o)
	}
	if err != nil || len(o.Steps) == 3 {
		return err
	}
	return s.node.Send(ctx, cluster.Key(o.Customer), ship{o.ID}, cluster.Unique("ship "+o.ID))
}

// charge is idempotent: state.By applies each update once, even if the message is redelivered after a crash.
func (s *service) charge(ctx context.Context, m *cluster.Msg[pay], o order) error {
	c, err := s.customers.Update(ctx, o.Customer, func(c *customer) error {
		c.Orders++
		c.Cents += o.Cents
		return nil
	}, state.By(m))
	if err != nil {
		return err
	}
	// A real service would call its payment provider here, with m.ID as the idempotency key.
	_, err = s.orders.Update(ctx, o.ID, func(o *order) error {
		o.Number = c.Orders
		o.Steps = append(o.Steps, "paid")
		return nil
	}, state.By(m))
	return err
}

// Ship marks the order as shipped and broadcasts the shipment.
func (s *service) Ship(ctx context.Context, m *cluster.Msg[ship]) error {
	o, err := s.orders.Update(ctx, m.Body.Order, func(o *order) error {
		if len(o.Steps) == 2 {
			o.Steps = append(o.Steps, "shipped")
		}
		return nil
	}, state.By(m))
	if err != nil {
		return err
	}
	return s.node.Send(ctx, cluster.All(), shipped{o.Item}, cluster.Unique("shipped "+o.ID))
}

// Shipped counts shipments for GET /shipped. The count is approximate, because a redelivery is counted again.
func (s *service) Shipped(_ context.Context, m *cluster.Msg[shipped]) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shipped == nil {
		s.shipped = map[string]int{}
	}
	s.shipped[m.Body.Item]++
	return nil
}

// Report logs the totals. The nightly schedule runs it once per cluster.
func (s *service) Report(ctx context.Context, _ *cluster.Msg[makeReport]) error {
	all, err := s.customers.All(ctx)
	if err != nil {
		return err
	}
	var sum customer
	for _, c := range all {
		sum.Orders += c.Orders
		sum.Cents += c.Cents
	}
	log.Printf("%d customers have placed %d orders for a total of %d.%02d", len(all), sum.Orders, sum.Cents/100, sum.Cents%100)
	return nil
}

// routes returns the HTTP API.
func (s *service) routes(password string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /prices/{item}", s.setPrice)
	mux.HandleFunc("POST /orders", s.create)
	mux.HandleFunc("GET /orders/{id}", func(w http.ResponseWriter, r *http.Request) {
		o, err := s.orders.Get(r.Context(), r.PathValue("id"))
		respond(w, http.StatusOK, o, err)
	})
	mux.HandleFunc("GET /shipped", func(w http.ResponseWriter, _ *http.Request) {
		s.mu.Lock()
		count := maps.Clone(s.shipped)
		s.mu.Unlock()
		respond(w, http.StatusOK, count, nil)
	})
	mux.Handle("/health/", http.StripPrefix("/health", s.node.Health())) // probes: /health/ready and /health/live
	mux.Handle("/metrics", dashboard.Metrics(s.node))
	mux.Handle("/cluster/", http.StripPrefix("/cluster", dashboard.Handler(s.node, dashboard.Config{
		Authorize: func(r *http.Request, a dashboard.Action) error {
			_, given, _ := r.BasicAuth()
			if a == dashboard.Read || password != "" && subtle.ConstantTimeCompare([]byte(given), []byte(password)) == 1 {
				return nil
			}
			return errors.New("this action requires the operator password")
		},
	})))
	return mux
}

func (s *service) setPrice(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(io.LimitReader(r.Body, 20))
	cents, err := strconv.Atoi(string(body))
	if err != nil || cents < 0 {
		respond(w, http.StatusBadRequest, nil, errors.New("the body must be a price in cents, such as 350"))
		return
	}
	_, err = s.prices.Update(r.Context(), r.PathValue("item"), func(p *int) error { *p = cents; return nil })
	respond(w, http.StatusOK, cents, err)
}

// create stores an order and then enqueues its payment. If the process crashes in between, the client gets no response
// and retries with the same Idempotency-Key, which finds the stored order and sends the missing message.
func (s *service) create(w http.ResponseWriter, r *http.Request) {
	o := order{}
	if err := json.NewDecoder(io.LimitReader(r.Body, 10_000)).Decode(&o); err != nil || o.Customer == "" {
		respond(w, http.StatusBadRequest, nil, errors.New(`the body must be JSON such as {"customer": "ann", "item": "tea"}`))
		return
	}
	s.mu.Lock()
	cents, ok := s.price[o.Item]
	s.mu.Unlock()
	if !ok {
		respond(w, http.StatusUnprocessableEntity, nil, fmt.Errorf("there is no price for %q", o.Item))
		return
	}
	o = order{ID: r.Header.Get("Idempotency-Key"), Customer: o.Customer, Item: o.Item, Cents: cents, Steps: []string{"received"}}
	if o.ID == "" {
		o.ID = rand.Text()
	}
	stored, err := s.orders.Update(r.Context(), o.ID, func(found *order) error {
		if found.ID == "" {
			*found = o
		}
		return nil
	})
	if err == nil {
		err = s.node.Send(r.Context(), cluster.Key(stored.Customer), pay{stored.ID}, cluster.Unique("pay "+stored.ID))
	}
	respond(w, http.StatusCreated, stored, err)
}

func respond(w http.ResponseWriter, status int, v any, err error) {
	if err != nil {
		text := err.Error()
		if status < 400 { // The error comes from the cluster and can name nodes, so its text is only logged.
			slog.Warn("request failed", "err", err)
			status = cluster.HTTPStatus(err)
			text = http.StatusText(status)
		}
		v = map[string]string{"error": text}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // The client may have disconnected.
}
