package dashboard

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/deadletters"
)

var (
	errNegativeLimit = &Problem{http.StatusBadRequest, "bad_request", "The limit must not be negative."}
	errIndexing      = &Problem{
		http.StatusServiceUnavailable, "indexing", "There are many dead letters, and they are still being read. Try again to continue.",
	}
)

// Groups returns the dead letters grouped by kind and error, largest group first. The first call of Groups,
// Letters, Replay or Drop reads all dead letters, and the Inspector keeps an index of them from then on.
func (i *Inspector) Groups(ctx context.Context) ([]Group, error) {
	return i.findGroups(ctx, cluster.DeadFilter{})
}

func (i *Inspector) findGroups(ctx context.Context, f cluster.DeadFilter) ([]Group, error) {
	if err := i.checkConnected(); err != nil {
		return nil, err
	}
	scanned := i.dead().Scanned()
	all, err := i.dead().Groups(ctx, deadletters.Filter(f))
	out := make([]Group, len(all))
	for n, g := range all {
		out[n] = Group{
			ID: g.ID, Kind: g.Kind, Reason: g.Reason, Count: g.Count,
			First: g.First.UTC(), Last: g.Last.UTC(), Nodes: notNil(g.Nodes), From: notNil(g.From),
		}
	}
	return out, i.explainIndexError(err, scanned)
}

// explainIndexError is toProblem, except that it does not blame NATS for a timeout if the index has advanced beyond
// scanned.
func (i *Inspector) explainIndexError(err error, scanned uint64) error {
	if errors.Is(err, context.DeadlineExceeded) && i.dead().Scanned() > scanned {
		return errIndexing
	}
	return i.toProblem(err)
}

func notNil(list []string) []string { return append([]string{}, list...) }

// selectEntries returns the selected dead letters, without their contents. They are oldest first unless the selection
// lists them.
func (i *Inspector) selectEntries(ctx context.Context, which Selection) (entries []deadletters.Entry, err error) {
	if err := i.checkConnected(); err != nil {
		return nil, err
	}
	if which.Seqs == nil {
		f, scanned := which.search, i.dead().Scanned()
		f.Kind, f.Group = which.Kind, which.Group
		entries, err = i.dead().Select(ctx, deadletters.Filter(f))
		return entries, i.explainIndexError(err, scanned)
	}
	for _, seq := range which.Seqs {
		switch l, err := i.node.DeadLetters().Get(ctx, seq); {
		case err == nil:
			entries = append(entries, deadletters.Entry{Seq: l.Seq, Died: l.Died})
		case !errors.Is(err, cluster.ErrNoDeadLetter):
			return nil, i.toProblem(err)
		}
	}
	return entries, nil
}

// Letters returns the selected dead letters, newest first. If before is not 0, it returns only those with a lower Seq.
func (i *Inspector) Letters(ctx context.Context, which Selection, before uint64) ([]Letter, error) {
	newest := []Letter{}
	entries, err := i.selectEntries(ctx, which)
	for _, e := range slices.Backward(entries) {
		if before > 0 && e.Seq >= before {
			continue
		}
		switch l, err := i.node.DeadLetters().Get(ctx, e.Seq); {
		case err == nil:
			newest = append(newest, letterOf(l))
		case !errors.Is(err, cluster.ErrNoDeadLetter):
			return newest, i.toProblem(err)
		}
		if which.Limit > 0 && len(newest) == which.Limit {
			break
		}
	}
	return newest, err
}

func flattenHeader(h map[string][]string) map[string]string {
	flat := map[string]string{}
	for name, values := range h {
		flat[name] = strings.Join(values, ", ")
	}
	return flat
}

func letterOf(l cluster.DeadLetter) Letter {
	return Letter{
		Seq: l.Seq, Kind: l.Kind, ID: l.ID, From: l.From, Node: l.Node, Attempts: l.Attempts,
		Sent: l.Sent.UTC(), Died: l.Died.UTC(), ContentType: l.Message.ContentType, Size: len(l.Message.Data),
		Reason: l.Reason, Body: string(l.Message.Data), Header: flattenHeader(l.Header), Stack: l.Stack,
		Key: l.Key, Lane: l.Lane,
	}
}

// Replay sends the selected dead letters to their handlers again and removes them. It returns a *[Problem] with status
// 400 if the selection is empty or its limit is negative, and with status 409 if it matches no dead letter.
func (i *Inspector) Replay(ctx context.Context, which Selection) (Settled, error) {
	return i.settleSelection(ctx, which, deadletters.Replay)
}

// Drop deletes the selected dead letters permanently. Its errors are those of [Inspector.Replay].
func (i *Inspector) Drop(ctx context.Context, which Selection) (Settled, error) {
	return i.settleSelection(ctx, which, deadletters.Drop)
}

func (i *Inspector) settleSelection(ctx context.Context, which Selection, action deadletters.Action) (r Settled, err error) {
	switch {
	case which.Group == "" && which.Kind == "" && which.Seqs == nil:
		return r, &Problem{http.StatusBadRequest, "bad_request", "The selection is empty: set Group, Kind or Seqs."}
	case which.Limit < 0:
		return r, errNegativeLimit
	}
	if which.search.Header != "" && which.Limit > 0 {
		// Headers are not indexed, so an exact Left would make every batch read all remaining dead letters.
		which.search.Limit = which.Limit + 1
	}
	entries, err := i.selectEntries(ctx, which)
	if err != nil {
		return r, err
	}
	letters, err := deadletters.Of(i.node.DeadLetters())
	if err != nil {
		return r, i.toProblem(err)
	}

	var seqs []uint64
	for _, e := range entries {
		if which.Until.IsZero() || !e.Died.After(which.Until) {
			seqs = append(seqs, e.Seq)
		}
	}
	slices.Sort(seqs) // A selection can list the dead letters of a key in any order, and repeat them.
	seqs = slices.Compact(seqs)

	// Dead letters that another caller has removed first do not count toward the limit.
	for limit := cmp.Or(which.Limit, len(seqs)); len(seqs) > 0 && r.Done < limit; {
		step := seqs[:min(len(seqs), limit-r.Done)]
		seqs = seqs[len(step):]
		done, err := letters.Settle(ctx, step, deadletters.Settlement{Action: action, OnSettled: i.dead().Forget})
		r.Done += done
		if err != nil {
			return r, i.toProblem(err)
		}
	}
	r.Left = len(seqs)
	if r.Done == 0 {
		return r, &Problem{http.StatusConflict, "gone", "These dead letters have already been replayed or dropped."}
	}
	return r, nil
}
