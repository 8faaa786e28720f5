package state

import (
	"context"
	"strings"

	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/internal/wire"
)

// editor implements statestores.Editor for the catga command and the dashboard.
type editor struct{ *bucket }

// newEditor lifts NoProvision, which package stateedit sets only so that it creates no stream by mistake.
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
		entries = append(entries, statestores.NewEntry(e.name, m))
	}
	return entries, nil
}

func (e editor) Range(ctx context.Context, prefix, cursor string, limit int) (page []statestores.Entry, next string, err error) {
	found, err := e.readRange(ctx, Query{Prefix: prefix, After: wire.Unescape(cursor), Limit: min(limit, unlimited) + 1})
	for i, m := range found {
		if i == limit {
			return page, strings.TrimPrefix(found[i-1].Subject, e.subject), nil
		}
		page = append(page, statestores.NewEntry(e.name, m))
	}
	return page, "", err
}

func (e editor) Edit(ctx context.Context, keys []string, plan statestores.Plan) error {
	return e.transact(ctx, func(a *attempt) error {
		old, err := a.load(keys...)
		if err != nil {
			return err
		}
		info, err := e.readRecentInfo(a.ctx)
		if err != nil {
			return err
		}

		entries := make([]statestores.Entry, len(old))
		for i, m := range old {
			if !m.IsAbsent() {
				entries[i] = statestores.NewEntry(e.name, m)
			}
		}

		changes, err := plan(entries, info.latestServerTime())
		for i, change := range changes {
			if change != nil {
				until := lifetime{kind: lifetimeUntil, deadline: change.Expires}
				a.keys[old[i].Subject].write = &pendingWrite{data: change.Value, lifetime: until}
			}
		}
		return err
	})
}
