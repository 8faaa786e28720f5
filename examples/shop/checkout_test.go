//go:build unix

package shop

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/examples/shop/internal/partners"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

var (
	killFor   = flag.Duration("kill-for", 5*time.Minute, "how long the checkout test kills processes")
	orderRate = flag.Int("rate", 4, "orders per second in the checkout test")
)

const baseCents, itemCents = 500, 100

// story is what happens to an order after its items were added.
type story struct {
	customer                  string // The prefix determines how the partners respond.
	pays, cancels, isCanceled bool   // isCanceled means that an operator cancels the job.
	want                      string // "shipped", "compensated", or empty if a race decides
}

var stories = []story{
	{customer: "regular", pays: true, want: "shipped"},
	{customer: "flaky-card", pays: true, want: "shipped"},
	{customer: "declined-card", pays: true, want: "compensated"},
	{customer: "outage-card", pays: true, want: "compensated"},
	{customer: "remote-address", pays: true, want: "compensated"},
	{customer: "cancels", cancels: true, want: "compensated"},
	{customer: "pays-and-cancels", pays: true, cancels: true},
	{customer: "is-canceled", isCanceled: true, want: "compensated"},
	{customer: "pays-and-is-canceled", pays: true, isCanceled: true},
	{customer: "slow-carrier-and-is-canceled", pays: true, isCanceled: true},
}

type purchase struct {
	story

	id   string
	skus []string
}

func TestEveryOrderIsShippedOrCompensated(t *testing.T) {
	natstest.Slow(t)
	servers := natstest.StartCluster(t, 3)
	s := newShop(t, servers.URL())
	ctx, cancel := context.WithTimeout(t.Context(), *killFor+4*time.Minute)
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	kill := map[string]chan struct{}{}
	for _, replica := range replicas {
		signal := make(chan struct{})
		kill[replica] = signal
		background.Go(func() { s.supervise(ctx, replica, signal) })
	}
	for _, replica := range replicas {
		s.await(ctx, replica+" is ready", func() bool { return s.request(ctx, replica, "GET", "/health/ready", "") == nil })
	}
	s.observe(servers.URL())

	purchases := make([]purchase, int(killFor.Seconds()*float64(*orderRate)))
	var customers sync.WaitGroup
	defer customers.Wait()
	defer cancel()
	customers.Go(func() {
		for i := 0; i < len(purchases) && ctx.Err() == nil; i++ {
			purchases[i] = purchase{stories[i%len(stories)], fmt.Sprint(i), []string{"pen", "book", "ink"}[:i/len(stories)%4]}
			customers.Go(func() {
				if err := s.buy(ctx, &purchases[i]); err != nil {
					t.Errorf("order %d: %v", i, err)
				}
			})
			time.Sleep(time.Second / time.Duration(*orderRate)) // This paces the load.
		}
	})
	killAtRandom(t, servers, kill)
	customers.Wait()
	s.checkOutcomes(ctx, purchases)
}

// supervise keeps a replica running until ctx is canceled, and sends it SIGKILL for each value of kill.
func (s *shop) supervise(ctx context.Context, replica string, kill <-chan struct{}) {
	for ctx.Err() == nil {
		cmd := s.command(ctx, replica)
		if err := cmd.Start(); err != nil {
			if ctx.Err() == nil {
				s.t.Error(err)
			}
			return
		}
		var exit sync.WaitGroup
		exited := make(chan error, 1)
		exit.Go(func() { exited <- cmd.Wait() })
		select {
		case <-kill:
			_ = cmd.Process.Kill()
		case err := <-exited:
			if ctx.Err() == nil {
				s.t.Logf("%s exited by itself: %v", replica, err) // It can do so if it starts while NATS elects a leader.
			}
		}
		exit.Wait()
		time.Sleep(200 * time.Millisecond) // A supervisor delays the restart.
	}
}

// killAtRandom kills a replica every two seconds on average. One server at a time is down during some of these kills.
func killAtRandom(t *testing.T, servers *natstest.Cluster, kill map[string]chan struct{}) {
	random := rand.New(rand.NewPCG(natstest.Seed(), 0))
	victims := slices.Concat(replicas, replicas[:2], replicas[:2]) // Most kills hit the checkout.
	kills := map[string]int{}
	killReplicas := func(count int) {
		for range count {
			time.Sleep(time.Second + time.Duration(random.Int64N(int64(2*time.Second)))) // Work resumes between kills.
			replica := victims[random.IntN(len(victims))]
			select {
			case kill[replica] <- struct{}{}:
				program, _, _ := strings.Cut(replica, "-")
				kills[program]++
			case <-time.After(time.Minute):
				t.Fatalf("%s is not running", replica)
			}
		}
	}
	for end := time.Now().Add(*killFor); time.Now().Before(end); {
		killReplicas(5)
		server := servers.Servers[random.IntN(len(servers.Servers))]
		server.Kill()
		kills["nats-server"]++
		killReplicas(random.IntN(3))
		server.Restart(t)
	}
	t.Log("kills:", kills)
}

// buy plays the story of an order. If the operator's cancellation succeeds, the order must be compensated.
func (s *shop) buy(ctx context.Context, p *purchase) error {
	path := "/orders/" + p.id
	if err := s.callOrders(ctx, "PUT", path, fmt.Sprintf(`{"customer": %q, "cents": %d}`, p.customer, baseCents)); err != nil {
		return err
	}
	for _, sku := range p.skus {
		if err := s.callOrders(ctx, "PUT", path+"/items/"+sku, fmt.Sprintf(`{"cents": %d}`, itemCents)); err != nil {
			return err
		}
	}
	var actors sync.WaitGroup
	var errs [3]error
	for i, action := range []struct {
		happens bool
		run     func() error
	}{
		{p.pays, func() error { return s.callOrders(ctx, "POST", path+"/payment", "") }},
		{p.cancels, func() error { return s.callOrders(ctx, "POST", path+"/cancellation", "") }},
		{p.isCanceled, func() error { return s.cancelJob(ctx, "order-"+p.id) }},
	} {
		if action.happens {
			actors.Go(func() {
				// Delays of up to 3 s, most of them short, spread the actions over all steps of the checkout.
				time.Sleep(rand.N(50 * time.Millisecond << rand.N(7)))
				errs[i] = action.run()
			})
		}
	}
	actors.Wait()
	if p.isCanceled && errs[2] == nil {
		p.want = "compensated"
	}
	return errors.Join(slices.DeleteFunc(errs[:], func(err error) bool {
		return errors.Is(err, errGone) || errors.Is(err, jobs.ErrEnded) // The action has lost a race.
	})...)
}

func (s *shop) cancelJob(ctx context.Context, id string) error {
	for {
		err := jobs.Cancel(ctx, s.observer, id)
		if err == nil || errors.Is(err, jobs.ErrEnded) || errors.Is(err, jobs.ErrNotFound) || ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond) // NATS is unavailable.
	}
}

// checkOutcomes waits for the end of every job, and compares it with the books of the partners and of billing.
func (s *shop) checkOutcomes(ctx context.Context, purchases []purchase) {
	began := time.Now()
	ended := map[string]jobs.Job{}
	for _, p := range purchases {
		_, err := jobs.Result[string](ctx, s.observer, "order-"+p.id)
		job, getErr := jobs.Get(s.t.Context(), s.observer, "order-"+p.id)
		if getErr != nil || job.Undoing || job.State == jobs.Waiting || job.State == jobs.Running {
			natstest.Violationf(s.t, "order %s has not ended: %+v (%v)", p.id, job, errors.Join(err, getErr))
		}
		ended[p.id] = job
	}
	s.t.Logf("the last order ended within %v", time.Since(began).Round(time.Second))
	s.await(ctx, "billing has caught up", func() bool { return s.lagOf(ctx, "billing") == 0 })
	invoices := readStore[invoice](ctx, s, "invoices")
	books := map[string]map[string]partners.Booking{} // by order and partner
	for key, booking := range readStore[partners.Booking](ctx, s, "bookings") {
		parts := strings.Split(key, "/")
		partner, order := parts[0], parts[1]
		if _, exists := books[order][partner]; exists {
			natstest.Violationf(s.t, "order %s has two references at the partner %s", order, partner)
		}
		if books[order] == nil {
			books[order] = map[string]partners.Booking{}
		}
		books[order][partner] = booking
	}

	counts := map[string]int{}
	for _, p := range purchases {
		job, book := ended[p.id], books[p.id]
		got := p.outcome(book, invoices[p.id])
		if got == "" || (got == "shipped") != (job.State == jobs.Done) || p.want == "compensated" && got != p.want {
			natstest.Violationf(s.t, "order %+v is %q: bookings %+v, invoice %+v, job %+v", p, got, book, invoices[p.id], job)
		} else if p.want != "" && got != p.want { // A long outage can use up the attempts of the charge.
			s.t.Errorf("order %+v was not shipped: %+v", p, job)
		}
		counts[got]++
		counts[p.customer+":"+got]++
		if b := book["payment"]; b.Canceled && b.Cents > 0 {
			counts["refunds"]++
		}
		if b := book["shipment"]; b.Canceled && b.Shipped {
			counts["recalls"]++
		}
	}
	for letter, err := range s.observer.DeadLetters().Find(ctx, cluster.DeadFilter{}) {
		natstest.Violationf(s.t, "dead letter of %s: %s (%v)", letter.Kind, letter.Reason, err)
	}
	s.t.Log(len(purchases), "orders:", counts)
}

// outcome returns "shipped" if every effect of the order stands, "compensated" if none does, and otherwise "".
func (p purchase) outcome(book map[string]partners.Booking, bill invoice) string {
	stock, payment, shipment := book["stock"], book["payment"], book["shipment"]
	total := baseCents + itemCents*len(p.skus)
	complete := slices.Equal(stock.SKUs, p.skus) && payment.Cents == total && shipment.Shipped
	if complete && !stock.Canceled && !payment.Canceled && !shipment.Canceled && bill == (invoice{p.customer, "paid", total}) {
		return "shipped"
	}
	reserved := len(stock.SKUs) > 0 && !stock.Canceled
	charged := payment.Cents > 0 && !payment.Canceled
	shipped := shipment.Shipped && !shipment.Canceled
	if reserved || charged || shipped || bill.Status == "open" || bill.Status == "paid" {
		return ""
	}
	return "compensated"
}

func readStore[T any](ctx context.Context, s *shop, name string) map[string]T {
	s.t.Helper()
	store, err := state.Open[T](ctx, s.observer, name)
	if err != nil {
		s.t.Fatal(err)
	}
	values, err := store.All(ctx)
	if err != nil {
		s.t.Fatal(err)
	}
	return values
}
