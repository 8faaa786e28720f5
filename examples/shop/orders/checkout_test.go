package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/examples/shop/internal/partners"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

func TestCheckout(t *testing.T) {
	type books = map[string]partners.Booking
	skus := []string{"pen", "book"}
	reserved, released := partners.Booking{SKUs: skus}, partners.Booking{SKUs: skus, Canceled: true}
	for _, test := range []struct {
		name, customer, action, outcome, events string
		books                                   books
	}{
		{"paid", "acme", "payment", "shipped", "placed paid", books{
			"stock": reserved, "payment": {Cents: 550, Requests: 1}, "shipment": {Shipped: true},
		}},
		{"charge is retried", "flaky-acme", "payment", "shipped", "placed paid", books{
			"stock": reserved, "payment": {Cents: 550, Requests: 3}, "shipment": {Shipped: true},
		}},
		{"charge gives up", "outage-acme", "payment", "canceled", "placed canceled", books{
			"stock": released, "payment": {Requests: 5, Canceled: true},
		}},
		{"card is declined", "declined-acme", "payment", "canceled", "placed canceled", books{
			"stock": released, "payment": {Canceled: true},
		}},
		{"carrier refuses", "remote-acme", "payment", "canceled", "placed paid refunded canceled", books{
			"stock": released, "payment": {Cents: 550, Requests: 1, Canceled: true}, "shipment": {Canceled: true},
		}},
		{"customer cancels", "acme", "cancellation", "canceled", "placed canceled", books{"stock": released}},
		{"operator cancels", "acme", "operator", "canceled", "placed canceled", books{"stock": released}},
		{"timeout", "acme", "", "canceled", "placed canceled", books{"stock": released}},
	} {
		t.Run(test.name, func(t *testing.T) {
			clustertest.FakeTime(t, func(t *testing.T) {
				s := openShop(t)
				s.request("PUT", "/orders/1", `{"customer": "`+test.customer+`", "cents": 350}`, http.StatusAccepted)
				s.request("PUT", "/orders/1/items/pen", `{"cents": -1}`, http.StatusBadRequest)
				for _, sku := range []string{"pen", "book", "pen"} {
					s.request("PUT", "/orders/1/items/"+sku, `{"cents": 100}`, http.StatusAccepted)
				}
				switch test.action {
				case "":
				case "operator":
					if err := jobs.Cancel(t.Context(), s.node, "order-1"); err != nil {
						t.Fatal(err)
					}
				default:
					s.request("POST", "/orders/1/"+test.action, "", http.StatusAccepted)
				}
				s.cluster.Advance(paymentTimeout + time.Minute)

				s.request("PUT", "/orders/1/items/ink", `{"cents": 100}`, http.StatusGone)
				var shown struct{ Outcome string }
				err := json.Unmarshal(s.request("GET", "/orders/1", "", http.StatusOK), &shown)
				if err != nil || shown.Outcome != test.outcome {
					t.Errorf("the outcome is %q (%v), want %q", shown.Outcome, err, test.outcome)
				}
				if got := s.eventsOf("order-1"); got != test.events {
					t.Errorf("the events are %q, want %q", got, test.events)
				}
				if got := s.bookings(); !reflect.DeepEqual(got, test.books) {
					t.Errorf("the bookings are %+v, want %+v", got, test.books)
				}
			})
		})
	}
}

// shop is the orders service on a test cluster.
type shop struct {
	t       *testing.T
	cluster *clustertest.Cluster
	node    *cluster.Node
	mux     *http.ServeMux

	mu     sync.Mutex
	events map[string][]string // by job ID
}

func openShop(t *testing.T) *shop {
	t.Helper()
	s := &shop{t: t, cluster: clustertest.New(t), mux: http.NewServeMux(), events: map[string][]string{}}
	s.node = s.cluster.Node("orders-1", func(n *cluster.Node) {
		if err := setup(t.Context(), n, s.mux); err != nil {
			t.Fatal(err)
		}
		n.SubscribeRaw("test", "order.>", func(_ context.Context, m *cluster.Msg[cluster.Raw]) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.events[m.Key] = append(s.events[m.Key], strings.TrimPrefix(m.Body.Name, "order."))
			return nil
		})
	})
	return s
}

// request checks the status of the response, lets the cluster settle, and returns the body.
func (s *shop) request(method, path, body string, want int) []byte {
	s.t.Helper()
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, httptest.NewRequestWithContext(s.t.Context(), method, path, strings.NewReader(body)))
	if w.Code != want {
		s.t.Errorf("%s %s: %d %s, want %d", method, path, w.Code, w.Body, want)
	}
	s.cluster.Settle()
	return w.Body.Bytes()
}

func (s *shop) eventsOf(job string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.events[job], " ")
}

// bookings returns the bookings of the only order, by partner.
func (s *shop) bookings() map[string]partners.Booking {
	s.t.Helper()
	store, err := state.Open[partners.Booking](s.t.Context(), s.node, "bookings")
	if err != nil {
		s.t.Fatal(err)
	}
	all, err := store.All(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	byPartner := map[string]partners.Booking{}
	for key, booking := range all {
		partner, _, _ := strings.Cut(key, "/")
		byPartner[partner] = booking
	}
	return byPartner
}
