//go:build long || hosts

package disks

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

const (
	pagesPerBook = 20
	draftTTL     = 200 * time.Millisecond
)

type page struct {
	Edition int
	Text    string
}

// book rewrites all its pages in each transaction, so a split shows as two editions. One goroutine uses it at a time.
type book struct {
	t        *testing.T
	store    *state.Store[page]
	pageSize int

	acknowledged int // the latest edition that must be stored
	drafts       int
}

func openBook(t *testing.T, node *cluster.Node, pageSize int) *book {
	t.Helper()
	return &book{t: t, store: must(state.Open[page](t.Context(), node, "book")), pageSize: pageSize}
}

func listPages() (keys []string) {
	for n := range pagesPerBook {
		keys = append(keys, fmt.Sprint("page.", n))
	}
	return keys
}

// revise checks the current edition, and stores the next one with a receipt that expires.
func (b *book) revise(ctx context.Context) error {
	var next int
	_, err := b.store.UpdateMany(ctx, append(listPages(), "receipt"), func(pages map[string]page) error {
		next = b.checkEdition(pages) + 1
		for _, key := range listPages() {
			pages[key] = page{next, strings.Repeat("x", b.pageSize)}
		}
		pages["receipt"] = page{Edition: next}
		return nil
	}, state.TTL(time.Second, "receipt"))
	if err == nil {
		b.acknowledged = next
	}
	return err
}

func (b *book) checkEdition(pages map[string]page) int {
	counts := map[int]int{}
	for _, key := range listPages() {
		counts[pages[key].Edition]++
	}

	edition := pages["page.0"].Edition
	if len(counts) > 1 || edition < b.acknowledged {
		natstest.Violationf(b.t, "got %v pages by edition, want a single edition of at least %d", counts, b.acknowledged)
	}
	return edition
}

// expireDraft checks that the earlier drafts are gone, and lets another one expire after it has replaced a longer-lived value.
func (b *book) expireDraft(ctx context.Context) error {
	key := fmt.Sprint("draft.", b.drafts)
	found, err := b.store.WithPrefix(ctx, "draft.")
	delete(found, key) // An earlier attempt may have failed halfway.
	if len(found) > 0 {
		natstest.Violationf(b.t, "got the expired values %v, want none", found)
	}

	for _, ttl := range []time.Duration{10 * draftTTL, draftTTL} {
		_, updateErr := b.store.Update(ctx, key, func(*page) error { return nil }, state.TTL(ttl))
		err = errors.Join(err, updateErr)
	}
	if err == nil {
		time.Sleep(2 * draftTTL) // The draft expires.
		b.drafts++
	}
	return err
}
