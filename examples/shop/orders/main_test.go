package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestUnpaidOrderIsCanceled(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c, mux := clustertest.New(t), http.NewServeMux()
		var mu sync.Mutex
		events := map[string][]string{}
		c.Node("orders-1", func(n *cluster.Node) {
			if err := setup(t.Context(), n, mux); err != nil {
				t.Fatal(err)
			}
			n.SubscribeRaw("test", "order.>", func(_ context.Context, m *cluster.Msg[cluster.Raw]) error {
				mu.Lock()
				defer mu.Unlock()
				events[m.Key] = append(events[m.Key], m.Body.Name)
				return nil
			})
		})
		request := func(method, path, body string, want int) {
			t.Helper()
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body)))
			if w.Code != want {
				t.Errorf("%s %s: %d %s, want %d", method, path, w.Code, w.Body, want)
			}
			c.Settle()
		}
		for _, id := range []string{"1", "1", "2"} {
			request("PUT", "/orders/"+id, `{"customer": "acme", "cents": 350}`, http.StatusAccepted)
		}
		request("PUT", "/orders/3", `{"customer": "acme"}`, http.StatusBadRequest)
		request("POST", "/orders/3/payment", "", http.StatusNotFound)
		c.Advance(29 * time.Minute)
		request("POST", "/orders/1/payment", "", http.StatusAccepted)
		c.Advance(2 * time.Minute)
		request("POST", "/orders/2/payment", "", http.StatusGone)

		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(events["order-1"], []string{"order.placed", "order.paid"}) ||
			!slices.Equal(events["order-2"], []string{"order.placed", "order.canceled"}) {
			t.Errorf("events: %v", events)
		}
	})
}
