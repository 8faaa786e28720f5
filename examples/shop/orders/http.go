package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/examples/shop/messages"
	"github.com/catga/catga-go/jobs"
)

const (
	maxRequestBytes = 4 << 10
	maxSKUBytes     = 64
	maxCents        = 100_000_000
	maxRecipients   = 100_000
)

// place starts the checkout. The client chooses the ID, so it can repeat a request whose response it has missed.
func (s orders) place(w http.ResponseWriter, r *http.Request) {
	var order checkout
	if !decode(w, r, &order) || order.Customer == "" || order.Cents <= 0 || order.Cents > maxCents || len(order.Items) > 0 {
		http.Error(w, `the body must be JSON such as {"customer": "acme", "cents": 350}`, http.StatusBadRequest)
		return
	}
	order.ID = r.PathValue("id")
	respond(w, nil, jobs.Start(r.Context(), s.node, jobID(r), cluster.Any(), order, jobs.Label("customer", order.Customer)))
}

// addItem deduplicates by the SKU, so the client can repeat the request. An item that follows the payment is not shipped.
func (s orders) addItem(w http.ResponseWriter, r *http.Request) {
	var item messages.Item
	valid := decode(w, r, &item) && item.Cents > 0 && item.Cents <= maxCents
	item.SKU = r.PathValue("sku")
	if !valid || len(item.SKU) > maxSKUBytes {
		http.Error(w, fmt.Sprintf(`the body must be JSON such as {"cents": 120}, and the SKU can have %d bytes`, maxSKUBytes),
			http.StatusBadRequest)
		return
	}
	respondToChange(w, jobs.Push(r.Context(), s.node, jobID(r), "item", item, cluster.Unique(item.SKU)))
}

// pay authorizes the charge. Of a payment and a cancellation, the one that is stored first decides.
func (s orders) pay(w http.ResponseWriter, r *http.Request) {
	respondToChange(w, jobs.Signal(r.Context(), s.node, jobID(r), "payment", true))
}

// cancel sends a signal instead of calling jobs.Cancel, because a customer may only cancel before paying.
func (s orders) cancel(w http.ResponseWriter, r *http.Request) {
	respondToChange(w, jobs.Signal(r.Context(), s.node, jobID(r), "cancellation", true))
}

func (s orders) show(w http.ResponseWriter, r *http.Request) {
	job, err := jobs.Get(r.Context(), s.node, jobID(r))
	var outcome any = job.Result
	switch {
	case job.Undoing:
		outcome = "canceling"
	case job.State == jobs.Failed, job.State == jobs.Canceled:
		outcome = "canceled"
	}
	respond(w, map[string]any{"state": job.State, "waits_for": job.WaitsFor, "outcome": outcome}, err)
}

// sendNewsletter queues one message for each of a number of made-up recipients.
func (s orders) sendNewsletter(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Text       string
		Recipients int
	}
	if !decode(w, r, &request) || request.Recipients <= 0 || request.Recipients > maxRecipients {
		http.Error(w, fmt.Sprintf(`the body must be JSON such as {"text": "Sale", "recipients": 100}, with up to %d recipients`,
			maxRecipients), http.StatusBadRequest)
		return
	}
	batch := make([]cluster.Message, request.Recipients)
	for i := range batch {
		batch[i] = messages.Newsletter{Recipient: fmt.Sprint("reader-", i), Text: request.Text}
	}
	respond(w, nil, s.node.SendBatch(r.Context(), cluster.Any(), batch))
}

// jobID has a prefix, because all services of a cluster share the IDs of jobs.
func jobID(r *http.Request) string { return "order-" + r.PathValue("id") }

func decode(w http.ResponseWriter, r *http.Request, v any) bool {
	return json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(v) == nil
}

func respondToChange(w http.ResponseWriter, err error) {
	if errors.Is(err, jobs.ErrEnded) || errors.Is(err, jobs.ErrTimeout) {
		http.Error(w, "the order has been shipped or canceled", http.StatusGone)
		return
	}
	respond(w, nil, err)
}

// respond only logs the text of an error, because it can name nodes and streams.
func respond(w http.ResponseWriter, v any, err error) {
	switch {
	case err != nil:
		slog.Warn("request failed", "err", err)
		status := cluster.HTTPStatus(err)
		http.Error(w, http.StatusText(status), status)
	case v == nil:
		w.WriteHeader(http.StatusAccepted)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(v) // The client may have disconnected.
	}
}
