package state

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/internal/natsio/read"
)

// editor implements statestores.Editor for the catga command.
type editor struct{ *bucket }

// newEditor lifts NoProvision, which the command sets only so that it creates no stream by mistake.
func newEditor(b *bucket) editor {
	b.noProvision = false
	b.headroom.NoProvision = false
	return editor{b}
}

func (e editor) Snapshot(ctx context.Context, prefix string) ([]statestores.Entry, error) {
	latest, err := e.readPrefix(ctx, prefix)
	if err != nil {
		return nil, err
	}

	entries := make([]statestores.Entry, 0, len(latest))
	for _, m := range latest {
		if !m.IsAbsent() {
			entries = append(entries, statestores.NewEntry(e.name, m))
		}
	}
	return entries, nil
}

func (e editor) Edit(ctx context.Context, keys []string, plan statestores.Plan) error {
	subjects, set, err := e.checkTransaction(keys, nil)
	if err != nil {
		return err
	}

	return e.transact(ctx, subjects, set.needsFor(len(keys)), func(old []read.Message) ([]*nats.Msg, error) {
		return e.planChanges(ctx, old, plan)
	})
}

// planChanges calls plan, and returns for each key the message that replaces the old one, or nil.
func (e editor) planChanges(ctx context.Context, old []read.Message, plan statestores.Plan) ([]*nats.Msg, error) {
	info, err := e.readRecentInfo(ctx)
	if err != nil {
		return nil, err
	}

	entries := make([]statestores.Entry, len(old))
	for i, m := range old {
		if !m.IsAbsent() {
			entries[i] = statestores.NewEntry(e.name, m)
		}
	}
	now := info.latestServerTime()
	changes, err := plan(entries, now)
	if err != nil {
		return nil, err
	}

	writes := make([]*nats.Msg, len(old))
	for i, change := range changes {
		if change == nil {
			continue
		}

		var ttl time.Duration
		if !change.Expires.IsZero() {
			ttl = max(change.Expires.Sub(now), time.Nanosecond) // A TTL of 0 would make the value permanent.
		}
		writes[i] = e.newEntry(old[i], change.Value, lastWriter(old[i].Header), ttl)

		if ttl > 0 { // The TTL was not known when the transaction began.
			if _, err := e.prepareFor(ctx, needs{ttl: ttl}, writes[i]); err != nil {
				return nil, err
			}
		}
	}
	return writes, nil
}
