package state_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// These declarations are the examples of docs/state.md.

// Record is a value of the store "shop". One of its fields is set.
type Record struct {
	Seat   *Seat   `json:",omitempty"`
	Ticket *Ticket `json:",omitempty"`
}

type Seat struct {
	User string
	Sold bool
}

type Ticket struct{ User, Seat string }

func holdSeat(ctx context.Context, shop *state.Store[Record], seat, user string) error {
	_, err := shop.UpdateMany(ctx, []string{seat}, func(r map[string]Record) error {
		if _, exists := r[seat]; exists {
			return errors.New("the seat is taken") // nil would renew the other user's hold.
		}
		r[seat] = Record{Seat: &Seat{User: user}}
		return nil
	}, state.TTL(10*time.Minute, seat))
	return err
}

func buySeat(ctx context.Context, shop *state.Store[Record], seat, user string) error {
	ticket := ticketPrefix(time.Now()) + seat
	_, err := shop.UpdateMany(ctx, []string{seat, ticket}, func(r map[string]Record) error {
		held := r[seat].Seat
		if held == nil || held.User != user || held.Sold {
			return errors.New("the user does not hold the seat")
		}
		held.Sold = true // Without a change, the seat would still expire.
		r[ticket] = Record{Ticket: &Ticket{User: user, Seat: seat}}
		return nil
	})
	return err
}

func ticketPrefix(day time.Time) string {
	return "ticket." + day.UTC().Format("2006.01.02") + "."
}

func listTickets(ctx context.Context, shop *state.Store[Record], day time.Time) (map[string]Record, error) {
	return shop.WithPrefix(ctx, ticketPrefix(day))
}

func TestGuideShowsTheTestedDeclarations(t *testing.T) {
	guide, guideErr := os.ReadFile("../docs/state.md")
	source, sourceErr := os.ReadFile("guide_test.go")
	if err := errors.Join(guideErr, sourceErr); err != nil {
		t.Fatal(err)
	}

	blocks := regexp.MustCompile("(?s)```go\n((?:func |// Record ).*?)```").FindAllStringSubmatch(string(guide), -1)
	if len(blocks) != 4 {
		t.Errorf("the guide has %d blocks of declarations, want 4", len(blocks))
	}
	for _, block := range blocks {
		if !strings.Contains(string(source), block[1]) {
			t.Errorf("this file lacks a block of the guide:\n%s", block[1])
		}
	}
}

// openGuideStore opens the store of the guide with a new node.
func openGuideStore[T any](t *testing.T, srv *natstest.Mem) *state.Store[T] {
	t.Helper()
	node, err := cluster.New(srv.Dial(t), cluster.Config{Cluster: "tickets"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })

	shop, err := state.Open[T](t.Context(), node, "shop")
	if err != nil {
		t.Fatal(err)
	}
	return shop
}

func TestGuideLoserRenewsNoHold(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, shop := t.Context(), openGuideStore[Record](t, natstest.Memory(t))
		if err := holdSeat(ctx, shop, "seat.4a", "ann"); err != nil {
			t.Fatal(err)
		}

		time.Sleep(9 * time.Minute) // Most of the hold passes.
		if err := holdSeat(ctx, shop, "seat.4a", "bob"); err == nil {
			t.Error("holdSeat() = nil for a seat that is held, want an error")
		}

		time.Sleep(time.Minute) // The hold expires.
		if err := holdSeat(ctx, shop, "seat.4a", "bob"); err != nil {
			t.Errorf("holdSeat() = %v after the first hold, want nil", err)
		}
	})
}

func TestGuideSoldSeatsStayAndArePagedByDay(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		time.Sleep(23*time.Hour + 50*time.Minute) // Fake time starts at midnight, so the two sales have different dates.
		ctx, shop := t.Context(), openGuideStore[Record](t, natstest.Memory(t))
		seats := []string{"seat.4a", "seat.4b"}
		start := time.Now()
		for _, seat := range seats {
			if err := errors.Join(holdSeat(ctx, shop, seat, "ann"), buySeat(ctx, shop, seat, "ann")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(11 * time.Minute) // The hold would have expired.
		}

		for i, seat := range seats {
			if r, err := shop.Get(ctx, seat); err != nil || !r.Seat.Sold {
				t.Errorf("Get(%q) = %+v, %v, want a sold seat", seat, r.Seat, err)
			}

			day := start.AddDate(0, 0, i)
			if page, err := listTickets(ctx, shop, day); err != nil || len(page) != 1 || page[ticketPrefix(day)+seat].Ticket == nil {
				t.Errorf("listTickets(%v) = %v, %v, want the ticket for %s", day, page, err, seat)
			}
		}
	})
}

func TestGuideRecordKeepsNewerFields(t *testing.T) {
	type newerRecord struct{ Seat struct{ User, Phone string } }
	natstest.Bubble(t, func(t *testing.T) {
		ctx, srv := t.Context(), natstest.Memory(t)
		newer := openGuideStore[newerRecord](t, srv)
		_, err := newer.Update(ctx, "seat.4a", func(r *newerRecord) error {
			r.Seat.User = "ann"
			r.Seat.Phone = "17"
			return nil
		})
		if err := errors.Join(err, buySeat(ctx, openGuideStore[Record](t, srv), "seat.4a", "ann")); err != nil {
			t.Fatal(err)
		}

		if r, err := newer.Get(ctx, "seat.4a"); err != nil || r.Seat.Phone != "17" {
			t.Errorf("Get() = %+v, %v, want the phone to stay", r, err)
		}
	})
}
