package statestores

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// maxSearchBatch keeps one read of a search short, even if the server has to match many subjects for each message.
const maxSearchBatch = 4096

// Query describes one slice of a search.
type Query struct {
	Prefix string
	Cursor uint64        // The Next of the previous slice, or 0.
	Limit  int           // The most entries, at least 1.
	Slice  time.Duration // No further read begins after this time.
}

// Result is what one slice of a search has found. It can be empty although more follows.
type Result struct {
	Entries  []Entry
	Next     uint64  // It is 0 if the search is complete.
	Searched float64 // The share of the store's revisions that precede Next.
}

// Search returns the key that equals the prefix, and then the longer ones, least recently changed first. A key that changes
// meanwhile can be returned again by a later slice. The error may wrap ErrNoStore.
func Search(ctx context.Context, nc *nats.Conn, cluster, store string, q Query) (Result, error) {
	deadline := time.Now().Add(q.Slice)
	bucket, info, err := findBucket(ctx, nc, cluster, store)
	if err != nil {
		return Result{}, err
	}

	r := Result{Next: max(q.Cursor, 1)}
	if q.Cursor == 0 && q.Prefix != "" {
		exact, err := Get(ctx, nc, cluster, store, q.Prefix)
		if err == nil {
			r.Entries = append(r.Entries, exact)
		} else if !errors.Is(err, ErrNoKey) {
			return Result{}, err
		}
	}

	seen := map[string]bool{q.Prefix: true}
	next := read.Query{NextBySubj: FilterOf(bucket, q.Prefix), Batch: min(q.Limit, maxSearchBatch) + 1, MaxBytes: pageBytes}
	for {
		next.Seq = r.Next
		page, err := readPage(ctx, nc, bucket, next)
		if err != nil {
			return Result{}, fmt.Errorf("search state store %s: %w", store, err)
		}

		for _, m := range page {
			e := NewEntry(bucket, m)
			isMatch := hasValue(m, info.TimeStamp) && !seen[e.Key] && strings.HasPrefix(e.Key, q.Prefix)
			if isMatch && len(r.Entries) == q.Limit {
				return r, nil
			}
			if isMatch {
				r.Entries = append(r.Entries, e)
				seen[e.Key] = true
			}

			r.Next = m.Seq + 1
			r.Searched = min(float64(m.Seq)/float64(max(info.State.LastSeq, 1)), 1)
		}

		if len(page) == 0 || isEnd(page[len(page)-1], info) {
			return Result{Entries: r.Entries, Searched: 1}, nil
		}
		if !time.Now().Before(deadline) {
			return r, nil
		}
		next.Batch = min(4*next.Batch, maxSearchBatch)
	}
}

func readPage(ctx context.Context, nc *nats.Conn, bucket wire.Bucket, q read.Query) (page []read.Message, err error) {
	err = natsio.Retry(ctx, nc, func(ctx context.Context) (err error) {
		page, err = read.Page(read.ProveAbsence(ctx), nc, bucket.Stream(), q)
		return err
	}, natsio.LargeReply())
	return page, err
}

// FilterOf returns a subject filter that matches at least the longer keys that start with prefix.
func FilterOf(bucket wire.Bucket, prefix string) string {
	escaped, err := wire.Escape("the prefix", prefix+"x") // A dot separates tokens only if something follows it.
	tokens := escaped[:strings.LastIndexByte(escaped, '.')+1]
	if err != nil || tokens == "" {
		return ">"
	}
	return bucket.KeySubject(tokens + ">")
}
