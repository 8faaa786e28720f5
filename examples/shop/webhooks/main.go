// Webhooks tells each customer about the events of their orders, and sends the newsletter. It posts to
// $WEBHOOK_URL/<recipient>, or logs the requests if that variable is not set.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/examples/shop/internal/service"
	"github.com/catga/catga-go/examples/shop/messages"
	"github.com/catga/catga-go/jobs"
)

// delivery is a job, so that support can look up and retry the webhooks of a customer.
type delivery struct {
	Event string         `json:"event"`
	Order messages.Order `json:"order"`
}

func (delivery) Kind() string { return "webhooks.deliver" }

type sender struct {
	node    *cluster.Node
	baseURL string
}

func main() { service.Main("", setup) }

func setup(_ context.Context, node *cluster.Node, _ *http.ServeMux) error {
	s := sender{node, strings.TrimSuffix(os.Getenv("WEBHOOK_URL"), "/")}
	node.SubscribeRaw("webhooks", "order.>", s.enqueue, cluster.FromBeginning())
	jobs.Handle(node, func(ctx context.Context, m *cluster.Msg[delivery]) (int, error) {
		return s.post(ctx, m.Body.Order.Customer, m.ID, m.Body)
	}, cluster.PerLane(limitOf), cluster.TimeLimit(10*time.Second))
	cluster.Handle(node, func(ctx context.Context, m *cluster.Msg[messages.Newsletter]) error {
		_, err := s.post(ctx, m.Body.Recipient, m.ID, m.Body)
		return err
	}, cluster.RateLimit(50, time.Second), cluster.TimeLimit(10*time.Second))
	return nil
}

// limitOf gives each customer two requests at a time, so that a slow endpoint cannot occupy all handler slots.
func limitOf(customer string) cluster.LaneLimit {
	if strings.HasPrefix(customer, "trial-") {
		return cluster.LaneLimit{Concurrency: 1, Rate: 10, Per: time.Minute, Burst: 5}
	}
	return cluster.LaneLimit{Concurrency: 2}
}

// enqueue moves an event to its customer's lane. A redelivered event has the same job ID, so it starts no second job.
func (s sender) enqueue(ctx context.Context, m *cluster.Msg[cluster.Raw]) error {
	d := delivery{Event: m.Body.Name}
	if err := json.Unmarshal(m.Body.Data, &d.Order); err != nil {
		return cluster.Permanent(err)
	}
	customer := d.Order.Customer
	err := jobs.Start(ctx, s.node, "webhook-"+d.Event+"-"+d.Order.ID, cluster.Lane(customer), d, jobs.Label("customer", customer))
	if errors.Is(err, cluster.ErrDuplicate) { // The event was published again with other details, and one webhook is enough.
		return nil
	}
	return err
}

// post returns the status of the response. The receiver can deduplicate by the header Idempotency-Key.
func (s sender) post(ctx context.Context, recipient, id string, payload any) (int, error) {
	body, err := json.Marshal(payload)
	if err != nil {
		return 0, cluster.Permanent(err)
	}
	if s.baseURL == "" {
		log.Printf("webhook for %q: %s", recipient, body)
		return http.StatusOK, nil
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.baseURL+"/"+url.PathEscape(recipient), bytes.NewReader(body))
	if err != nil {
		return 0, cluster.Permanent(err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Idempotency-Key", url.PathEscape(id))
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	err = fmt.Errorf("the endpoint answered %s", response.Status)
	switch status := response.StatusCode; {
	case status < 300:
		return status, nil
	case status < 500 && status != http.StatusTooManyRequests && status != http.StatusRequestTimeout:
		return status, cluster.Permanent(err)
	default:
		return status, err
	}
}
