package main

import (
	"net/http"
	"testing"
	"time"

	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestUnpaidOrderIsCanceled(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		s := openShop(t)
		for _, id := range []string{"1", "1", "2"} {
			s.request("PUT", "/orders/"+id, `{"customer": "acme", "cents": 350}`, http.StatusAccepted)
		}
		s.request("PUT", "/orders/3", `{"customer": "acme"}`, http.StatusBadRequest)
		s.request("POST", "/orders/3/payment", "", http.StatusNotFound)
		s.cluster.Advance(29 * time.Minute)
		s.request("POST", "/orders/1/payment", "", http.StatusAccepted)
		s.cluster.Advance(2 * time.Minute)
		s.request("POST", "/orders/2/payment", "", http.StatusGone)

		if paid, unpaid := s.eventsOf("order-1"), s.eventsOf("order-2"); paid != "placed paid" || unpaid != "placed canceled" {
			t.Errorf("the events are %q and %q", paid, unpaid)
		}
	})
}
