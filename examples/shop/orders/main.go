// Orders is the HTTP API of the shop. Each order is a workflow that ends either shipped or fully compensated, and
// publishes what happens.
package main

import (
	"context"
	"net/http"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/examples/shop/internal/partners"
	"github.com/catga/catga-go/examples/shop/internal/service"
	"github.com/catga/catga-go/jobs"
)

type orders struct {
	node     *cluster.Node
	partners partners.Client
}

func main() { service.Main("localhost:8080", setup) }

func setup(ctx context.Context, node *cluster.Node, mux *http.ServeMux) error {
	client, err := partners.Open(ctx, node)
	if err != nil {
		return err
	}
	s := orders{node, client}
	jobs.Handle(node, s.checkOut)
	mux.HandleFunc("PUT /orders/{id}", s.place)
	mux.HandleFunc("PUT /orders/{id}/items/{sku}", s.addItem)
	mux.HandleFunc("POST /orders/{id}/payment", s.pay)
	mux.HandleFunc("POST /orders/{id}/cancellation", s.cancel)
	mux.HandleFunc("GET /orders/{id}", s.show)
	mux.HandleFunc("POST /newsletter", s.sendNewsletter)
	return nil
}
