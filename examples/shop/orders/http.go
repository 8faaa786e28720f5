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
	maxRecipients   = 100_000
)

// place starts the checkout. The client chooses the ID, so it can repeat a request whose response it has missed.
func (s orders) place(w http.ResponseWriter, r *http.Request) {
	var order checkout
	if !decode(w, r, &order) || order.Customer == "" || order.Cents <= 0 {
		http.Error(w, `the body must be JSON such as {"customer": "acme", "cents": 350}`, http.StatusBadRequest)
		return
	}
	order.ID = r.PathValue("id")
	respond(w, nil, jobs.Start(r.Context(), s.node, jobID(r), cluster.Any(), order, jobs.Label("customer", order.Customer)))
}

// pay is what a payment provider would call. It succeeds if and only if the checkout sees the payment in time.
func (s orders) pay(w http.ResponseWriter, r *http.Request) {
	err := jobs.Signal(r.Context(), s.node, jobID(r), "payment", true)
	if errors.Is(err, jobs.ErrTimeout) {
		http.Error(w, "the order was canceled because the payment is late", http.StatusGone)
		return
	}
	respond(w, nil, err)
}

func (s orders) show(w http.ResponseWriter, r *http.Request) {
	job, err := jobs.Get(r.Context(), s.node, jobID(r))
	respond(w, map[string]any{"state": job.State, "waits_for": job.WaitsFor, "outcome": job.Result}, err)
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
