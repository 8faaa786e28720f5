package dashboard

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/catga/catga-go/cluster"
)

var errNegativeLimit = &Problem{http.StatusBadRequest, "bad_request", "The limit must not be negative."}

// Groups returns the dead letters grouped by kind and error, largest group first.
func (i *Inspector) Groups(ctx context.Context) ([]Group, error) {
	if err := i.checkConnected(); err != nil {
		return nil, err
	}
	all, err := i.node.DeadLetters().Groups(ctx, cluster.DeadFilter{})
	out := make([]Group, len(all))
	for n, g := range all {
		out[n] = Group{
			ID: g.ID, Kind: g.Kind, Reason: g.Reason, Count: g.Count,
			First: g.First.UTC(), Last: g.Last.UTC(), Nodes: notNil(g.Nodes), From: notNil(g.From),
		}
	}
	return out, i.toProblem(err)
}

func notNil(list []string) []string { return slices.Concat([]string{}, list) }

// visitLetters calls visit for each selected dead letter, oldest first, until visit returns false.
func (i *Inspector) visitLetters(ctx context.Context, which Selection, visit func(cluster.DeadLetter) bool) error {
	if err := i.checkConnected(); err != nil {
		return err
	}
	letters := i.node.DeadLetters()
	if which.Seqs != nil {
		for _, seq := range which.Seqs {
			l, err := letters.Get(ctx, seq)
			if errors.Is(err, cluster.ErrNoDeadLetter) {
				continue
			}
			if err != nil || !visit(l) {
				return i.toProblem(err)
			}
		}
		return nil
	}
	for l, err := range letters.Find(ctx, cluster.DeadFilter{Kind: which.Kind, Group: which.Group}) {
		if err != nil || !visit(l) {
			return i.toProblem(err)
		}
	}
	return nil
}

// Letters returns the selected dead letters, newest first. If before is not 0, it returns only those with a lower Seq.
// It scans the selection from the start, because JetStream only reads forward.
func (i *Inspector) Letters(ctx context.Context, which Selection, before uint64) ([]Letter, error) {
	newest := []Letter{}
	err := i.visitLetters(ctx, which, func(l cluster.DeadLetter) bool {
		if before > 0 && l.Seq >= before {
			return false
		}
		if which.Limit > 0 && len(newest) == which.Limit {
			newest = slices.Delete(newest, 0, 1)
		}
		newest = append(newest, letterOf(l))
		return true
	})
	slices.Reverse(newest)
	return newest, err
}

func letterOf(l cluster.DeadLetter) Letter {
	header := map[string]string{}
	for name, values := range l.Header {
		header[name] = strings.Join(values, ", ")
	}
	return Letter{
		Seq: l.Seq, Kind: l.Kind, ID: l.ID, From: l.From, Node: l.Node, Attempts: l.Attempts,
		Sent: l.Sent.UTC(), Died: l.Died.UTC(), ContentType: l.Message.ContentType, Size: len(l.Message.Data),
		Reason: l.Reason, Body: string(l.Message.Data), Header: header, Stack: l.Stack,
	}
}

// Replay sends the selected dead letters to their handlers again and removes them. It returns a *[Problem] with status
// 400 if the selection is empty or its limit is negative, and with status 409 if it matches no dead letter.
func (i *Inspector) Replay(ctx context.Context, which Selection) (Settled, error) {
	return i.settleSelection(ctx, which, cluster.DeadLetters.Replay)
}

// Drop deletes the selected dead letters permanently. Its errors are those of [Inspector.Replay].
func (i *Inspector) Drop(ctx context.Context, which Selection) (Settled, error) {
	return i.settleSelection(ctx, which, cluster.DeadLetters.Drop)
}

func (i *Inspector) settleSelection(
	ctx context.Context, which Selection, do func(cluster.DeadLetters, context.Context, uint64) error,
) (r Settled, err error) {
	switch {
	case which.Group == "" && which.Kind == "" && which.Seqs == nil:
		return r, &Problem{http.StatusBadRequest, "bad_request", "The selection is empty: set Group, Kind or Seqs."}
	case which.Limit < 0:
		return r, errNegativeLimit
	}
	failed := i.visitLetters(ctx, which, func(l cluster.DeadLetter) bool {
		if !which.Until.IsZero() && l.Died.After(which.Until) {
			return true
		}
		if which.Limit > 0 && r.Done == which.Limit {
			r.Left++
			return true
		}
		switch err = do(i.node.DeadLetters(), ctx, l.Seq); {
		case err == nil:
			r.Done++
		case errors.Is(err, cluster.ErrNoDeadLetter): // another caller removed it first
			err = nil
		}
		return err == nil
	})
	switch {
	case err != nil:
		return r, i.toProblem(err)
	case failed != nil:
		return r, failed
	case r.Done == 0:
		return r, &Problem{http.StatusConflict, "gone", "These dead letters have already been replayed or dropped."}
	}
	return r, nil
}
