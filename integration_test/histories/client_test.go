package histories

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// callTimeout is longer than some faults and shorter than others, so that both retries and unknown outcomes occur.
const callTimeout = 6 * time.Second

// clientSpec describes a client process.
type clientSpec struct {
	URL string
	Bug bug
}

// runClient performs the requests on its standard input concurrently.
func runClient(spec clientSpec) error {
	ctx := context.Background()
	nc, err := cluster.Dial(ctx, spec.URL)
	if err != nil {
		return err
	}
	node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	store, err := state.Open[int](ctx, node, "registers")
	if err != nil {
		return err
	}
	fmt.Println("ready")

	c := client{store, spec.Bug}
	for line := range natstest.Input() {
		var r request
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			return err
		}
		go func() { natstest.Report(c.respond(ctx, r)) }()
	}
	return nil
}

type client struct {
	store *state.Store[int]
	bug   bug
}

func (r request) prefix() string         { return fmt.Sprint(r.Round, ".") }
func (r request) nameKey(key int) string { return fmt.Sprint(r.prefix(), key) }

func (r request) toValues(found map[string]int) (seen values) {
	for _, key := range r.Reads {
		seen[key] = found[r.nameKey(key)]
	}
	return seen
}

func (c client) respond(ctx context.Context, r request) response {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	seen, err := c.performWithBug(ctx, r)
	switch {
	case err == nil:
		return response{r.ID, succeeded, seen}
	case errors.Is(err, cluster.ErrUnknown):
		return response{ID: r.ID, Outcome: unknown}
	}
	return response{ID: r.ID, Outcome: failed}
}

func (c client) perform(ctx context.Context, r request) (seen values, err error) {
	switch r.Verb {
	case "Get":
		seen[r.Reads[0]], err = c.store.Get(ctx, r.nameKey(r.Reads[0]))
		if errors.Is(err, state.ErrNotFound) {
			err = nil
		}
	case "WithPrefix":
		found, err := c.store.WithPrefix(ctx, r.prefix())
		return r.toValues(found), err
	case "Range":
		page, err := c.store.Range(ctx, state.Query{Prefix: r.prefix(), Limit: keyCount, Reverse: r.ID%2 == 0})
		found := map[string]int{}
		for _, e := range page {
			found[e.Key] = e.Value
		}
		return r.toValues(found), err
	case "Transact":
		err = c.store.Transact(ctx, func(tx *state.Tx[int]) error {
			for _, key := range r.Reads {
				seen[key], _ = tx.Get(r.nameKey(key)) // Any error but ErrNotFound fails the run.
			}
			for key, value := range r.Writes {
				if value == 0 {
					tx.Delete(r.nameKey(key))
				} else {
					tx.Set(r.nameKey(key), value)
				}
			}
			return nil
		})
	case "Update":
		key := r.Reads[0]
		_, err = c.store.Update(ctx, r.nameKey(key), func(value *int) error {
			seen[key] = *value
			*value = r.Writes[key]
			return nil
		})
	case "Delete":
		for key := range r.Writes {
			err = c.store.Delete(ctx, r.nameKey(key))
		}
	default:
		err = c.transact(ctx, r, func(current values) error {
			seen = current
			return nil
		})
	}
	return seen, err
}

// transact calls UpdateMany, and lets inspect see or refuse each attempt.
func (c client) transact(ctx context.Context, r request, inspect func(values) error) error {
	var keys []string
	for _, key := range r.Reads {
		keys = append(keys, r.nameKey(key))
	}

	_, err := c.store.UpdateMany(ctx, keys, func(found map[string]int) error {
		if err := inspect(r.toValues(found)); err != nil {
			return err
		}
		for key, value := range r.Writes {
			if value == 0 {
				delete(found, r.nameKey(key))
			} else {
				found[r.nameKey(key)] = value
			}
		}
		return nil
	})
	return err
}
