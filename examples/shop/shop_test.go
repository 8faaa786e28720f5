//go:build unix

package shop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/examples/shop/messages"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// backlogOrders is the number of orders, with two events each, for which billing is down.
const backlogOrders = 10_000

var replicas = []string{"orders-1", "orders-2", "billing-1", "billing-2", "webhooks-1", "webhooks-2"}

var errGone = errors.New("410 Gone")

type invoice struct {
	Customer, Status string
	Cents            int
}

// shop runs the replicas as processes, and is the endpoint of all webhooks.
type shop struct {
	t         *testing.T
	bin       string
	env       []string
	addrs     map[string]string // the HTTP address of each replica
	processes map[string]*exec.Cmd
	observer  *cluster.Node

	mu       sync.Mutex
	received map[string]int // webhooks by "<customer> <event> <order>"
}

// newShop builds the programs, but starts none of them.
func newShop(t *testing.T, url string) *shop {
	t.Helper()
	s := &shop{t: t, bin: t.TempDir(), addrs: map[string]string{}, processes: map[string]*exec.Cmd{}, received: map[string]int{}}
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", s.bin, "./orders", "./billing", "./webhooks").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	endpoint := httptest.NewServer(http.HandlerFunc(s.receiveWebhook))
	t.Cleanup(endpoint.Close)
	s.env = append(os.Environ(), "NATS_URL="+url, "WEBHOOK_URL="+endpoint.URL)
	for i, addr := range natstest.Addrs(t, len(replicas)) {
		s.addrs[replicas[i]] = addr
	}
	return s
}

func openShop(t *testing.T) *shop {
	t.Helper()
	url := natstest.Start(t).URL()
	s := newShop(t, url)
	for _, replica := range replicas {
		s.start(replica)
	}
	s.observe(url)
	return s
}

func (s *shop) observe(url string) {
	t := s.t
	t.Helper()
	var err error
	if s.observer, err = cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop"}); err == nil {
		t.Cleanup(func() { _ = s.observer.Close() })
		err = s.observer.Observe(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (s *shop) receiveWebhook(w http.ResponseWriter, r *http.Request) {
	var hook struct {
		Event string
		Order messages.Order
	}
	if err := json.NewDecoder(r.Body).Decode(&hook); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError) // The sender was killed while it was writing.
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.received[r.URL.Path[1:]+" "+hook.Event+" "+hook.Order.ID]++
}

func (s *shop) command(ctx context.Context, replica string) *exec.Cmd {
	program, _, _ := strings.Cut(replica, "-")
	cmd := exec.CommandContext(ctx, filepath.Join(s.bin, program))
	cmd.Env, cmd.Stderr = append(slices.Clone(s.env), "NODE="+replica, "HTTP_ADDR="+s.addrs[replica]), s.t.Output()
	natstest.EndWithTest(cmd)
	return cmd
}

// start runs a replica and waits until it is ready.
func (s *shop) start(replica string) {
	s.t.Helper()
	cmd := s.command(s.t.Context(), replica)
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = cmd.Wait() })
	s.processes[replica] = cmd
	natstest.Eventually(s.t, replica+" is ready", func() bool {
		return s.request(s.t.Context(), replica, "GET", "/health/ready", "") == nil
	})
}

func (s *shop) kill(replica string) {
	_ = s.processes[replica].Process.Kill()
	_ = s.processes[replica].Wait()
}

func (s *shop) request(ctx context.Context, replica, method, path, body string) error {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+s.addrs[replica]+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusGone {
		return errGone
	}
	if response.StatusCode >= 300 {
		return errors.New(response.Status)
	}
	return nil
}

// callOrders repeats a request like a real client, trying both replicas.
func (s *shop) callOrders(ctx context.Context, method, path, body string) (err error) {
	for i := 0; ctx.Err() == nil; i++ {
		if err = s.request(ctx, replicas[i%2], method, path, body); err == nil || errors.Is(err, errGone) {
			return err
		}
		time.Sleep(20 * time.Millisecond) // A client backs off.
	}
	return fmt.Errorf("%s %s: %w", method, path, errors.Join(err, context.Cause(ctx)))
}

// orderWhileReplicasCrash places and pays orders through the HTTP API while each replica is killed and restarted.
func (s *shop) orderWhileReplicasCrash(ctx context.Context) []messages.Order {
	over := make(chan struct{})
	var customers errgroup.Group
	placed := make([][]messages.Order, 4)
	for c := range placed {
		customers.Go(func() error {
			for i := 0; ; i++ {
				o := messages.Order{ID: fmt.Sprint(c, "-", i), Customer: fmt.Sprint("customer-", c), Cents: 100 + i}
				err := s.callOrders(ctx, "PUT", "/orders/"+o.ID, fmt.Sprintf(`{"customer": %q, "cents": %d}`, o.Customer, o.Cents))
				if err == nil {
					err = s.callOrders(ctx, "POST", "/orders/"+o.ID+"/payment", "")
				}
				if err != nil {
					return err
				}
				placed[c] = append(placed[c], o)
				select {
				case <-over:
					return nil
				case <-time.After(40 * time.Millisecond):
				}
			}
		})
	}
	for _, replica := range replicas {
		time.Sleep(500 * time.Millisecond) // The replica must have work in flight.
		s.kill(replica)
		s.start(replica)
	}
	close(over)
	if err := customers.Wait(); err != nil {
		s.t.Fatal(err)
	}
	return slices.Concat(placed...)
}

// publishOrders publishes the events of many orders in the name of the orders service.
func (s *shop) publishOrders(ctx context.Context, count int) []messages.Order {
	orders := make([]messages.Order, count)
	var publishers errgroup.Group
	publishers.SetLimit(64)
	for i := range orders {
		o := messages.Order{ID: fmt.Sprint("bulk-", i), Customer: fmt.Sprint("customer-", i%100), Cents: 1 + i}
		orders[i] = o
		publishers.Go(func() error {
			key := cluster.OrderingKey("order-" + o.ID)
			return errors.Join(s.observer.Publish(ctx, messages.OrderPlaced(o), key), s.observer.Publish(ctx, messages.OrderPaid(o), key))
		})
	}
	if err := publishers.Wait(); err != nil {
		s.t.Fatal(err)
	}
	return orders
}

// await waits for a condition that takes longer than natstest.Eventually allows.
func (s *shop) await(ctx context.Context, what string, ok func() bool) {
	s.t.Helper()
	for !ok() {
		select {
		case <-ctx.Done():
			s.t.Fatalf("timed out waiting until %s", what)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// lagOf returns the number of events that a group has not handled, or -1 if that is unknown.
func (s *shop) lagOf(ctx context.Context, group string) (lag int) {
	o, err := s.observer.Overview(ctx)
	if err != nil {
		return -1
	}
	for _, sub := range o.Subscriptions {
		if sub.Group == group {
			lag += sub.Lag
		}
	}
	return lag
}

// awaitWebhooks waits for two webhooks per order, and checks that the right customer got the right ones.
func (s *shop) awaitWebhooks(ctx context.Context, orders []messages.Order) {
	s.t.Helper()
	s.await(ctx, "all webhooks have arrived", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.received) >= 2*len(orders)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range orders {
		if s.received[o.Customer+" order.placed "+o.ID] == 0 || s.received[o.Customer+" order.paid "+o.ID] == 0 {
			natstest.Violationf(s.t, "a webhook of order %s is missing", o.ID)
			return
		}
	}
}

// checkInvoices waits until billing has caught up, and compares its invoices with the orders.
func (s *shop) checkInvoices(ctx context.Context, orders []messages.Order) {
	s.t.Helper()
	s.await(ctx, "billing has caught up", func() bool { return s.lagOf(ctx, "billing") == 0 })
	invoices := readStore[invoice](ctx, s, "invoices")
	for _, o := range orders {
		if want := (invoice{o.Customer, "paid", o.Cents}); invoices[o.ID] != want || len(invoices) != len(orders) {
			natstest.Violationf(s.t, "%d invoices for %d orders, and that of %s is %+v", len(invoices), len(orders), o.ID, invoices[o.ID])
			return
		}
	}
}

func TestEveryServiceSeesEveryEvent(t *testing.T) {
	natstest.Scenario(t)
	s := openShop(t)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()

	orders := s.orderWhileReplicasCrash(ctx)
	s.awaitWebhooks(ctx, orders)
	s.checkInvoices(ctx, orders)

	s.kill("billing-1")
	s.kill("billing-2")
	orders = append(orders, s.publishOrders(ctx, backlogOrders)...)
	s.kill("webhooks-1")
	s.start("webhooks-1")
	s.awaitWebhooks(ctx, orders) // The outage of billing does not hold up the other group.
	if lag := s.lagOf(ctx, "billing"); lag < 2*backlogOrders {
		t.Errorf("billing has a lag of %d events, want %d", lag, 2*backlogOrders)
	}

	s.start("billing-1")
	s.start("billing-2")
	s.kill("billing-1")
	s.checkInvoices(ctx, orders)
	for letter, err := range s.observer.DeadLetters().Find(ctx, cluster.DeadFilter{}) {
		natstest.Violationf(t, "dead letter of %s: %s (%v)", letter.Kind, letter.Reason, err)
	}
	t.Log(len(orders), "orders")
}
