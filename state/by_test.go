package state

import (
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/read"
)

func TestWhoMayChangeAValue(t *testing.T) {
	last := writer{key: "ann smith", fence: 20, seq: 7}
	for name, is := range map[string]struct {
		writer writer
		last   writer
		again  bool
		fenced bool
		err    bool
	}{
		"the first one":              {writer: writer{key: "ann smith", fence: 5, seq: 1}},
		"the next one":               {writer: writer{key: "ann smith", fence: 21, seq: 8}, last: last},
		"the next one, in one run":   {writer: writer{key: "ann smith", fence: 20, seq: 8}, last: last},
		"the same one again":         {writer: writer{key: "ann smith", fence: 21, seq: 7}, last: last, again: true},
		"an earlier one again":       {writer: writer{key: "ann smith", fence: 22, seq: 3}, last: last, again: true},
		"one that has lost its key":  {writer: writer{key: "ann smith", fence: 19, seq: 7}, last: last, fenced: true, err: true},
		"one with another key":       {writer: writer{key: "bob", fence: 21, seq: 8}, last: last, err: true},
		"one without a key":          {writer: writer{}, last: last, err: true},
		"one without a key, at once": {writer: writer{}, err: true},
	} {
		again, err := is.writer.checkAgainst(is.last)
		if again != is.again || (err != nil) != is.err || errors.Is(err, ErrFenced) != is.fenced {
			t.Errorf("%s: %v, %v", name, again, err)
		}
	}
	if got := lastWriter(nats.Header{headerBy: {last.String()}}); got != last {
		t.Errorf("%+v comes back as %+v", last, got)
	}
	for _, bad := range []string{"", "1 2", "x y z"} {
		if got := lastWriter(nats.Header{headerBy: {bad}}); got.seq != 0 {
			t.Errorf("%q is %+v", bad, got)
		}
	}
}

func TestWhatAReplayedDeadLetterChanges(t *testing.T) {
	for name, is := range map[string]struct {
		earlier          []uint64
		mark             uint64
		applied, mayHave bool
	}{
		"the value is new":                    {earlier: []uint64{5}},
		"only older messages have changed it": {earlier: []uint64{5}, mark: 4},
		"the original has changed it last":    {earlier: []uint64{5, 7}, mark: 5, applied: true},
		"an earlier replay has":               {earlier: []uint64{5, 7}, mark: 7, applied: true},
		"this replay has":                     {earlier: []uint64{5}, mark: 9, applied: true},
		"a later message has":                 {earlier: []uint64{5, 7}, mark: 6, mayHave: true},
		"the original sequence is unknown":    {mark: 4, mayHave: true},
	} {
		keyed := func(seq uint64) writer { return writer{key: "ann", seq: seq} }
		event := func(seq uint64) writer { return byEvent("billing.on.paid", "paid", "ann", seq) }
		for _, newWriter := range []func(uint64) writer{keyed, event} {
			w, last := newWriter(9), writer{}
			w.replay = &cluster.Replay{Seqs: is.earlier}
			if is.mark > 0 {
				last = newWriter(is.mark).succeeding(last)
			}
			applied, err := w.checkAgainst(last)
			if mayHave := !applied && w.mayHaveBeenApplied(last); err != nil || applied != is.applied || mayHave != is.mayHave {
				t.Errorf("%s, for %+v: applied is %v, may have been is %v: %v", name, w, applied, mayHave, err)
			}
		}
	}
}

func byEvent(subscription, kind, key string, seq uint64) writer {
	group, _, _ := strings.Cut(subscription, ".")
	return By(&cluster.Msg[cluster.Raw]{
		Body: cluster.Raw{Name: kind}, Group: group, Subscription: subscription, Key: key, Seq: seq, Fence: 100,
	}).by
}

func TestEventsChangeAValueFromOneSourceOnly(t *testing.T) {
	last := byEvent("billing.on.order.paid", "order.paid", "ann", 7).succeeding(writer{})
	for name, c := range map[string]struct {
		writer           writer
		applied, repeats bool
		err              string
	}{
		"a later event":                  {writer: byEvent("billing.on.order.paid", "order.paid", "ann", 8)},
		"an older event of another kind": {writer: byEvent("billing.on.order.placed", "order.placed", "ann", 3)},
		"an older event":                 {writer: byEvent("billing.on.order.paid", "order.paid", "ann", 3), applied: true},
		"an overlapping subscription": {
			writer:  writer{key: "ann", fence: 101, seq: 7, subscription: "billing.on.ALL", kind: "order.paid"},
			applied: true, repeats: true,
		},
		"a redelivery": {
			writer:  writer{key: "ann", fence: 101, seq: 7, subscription: last.subscription, kind: "order.paid"},
			applied: true,
		},
		"a foreign stream": {writer: byEvent("billing.from.ORDERS", "order.paid", "ann", 3), err: "stream ORDERS in group billing"},
		"another group":    {writer: byEvent("mail.on.order.paid", "order.paid", "ann", 3), err: "the events of group mail"},
		"a keyed message":  {writer: writer{key: "ann", fence: 101, seq: 3}, err: "from messages to cluster.Key"},
		"another key":      {writer: byEvent("billing.on.order.paid", "order.paid", "bob", 8), err: "the same key"},
		"a foreign replay": {writer: byEvent("billing.from.ORDERS", "order.paid", "ann", 0), err: "replayed dead letter"},
	} {
		applied, err := c.writer.checkAgainst(last)
		if applied != c.applied || (err != nil) != (c.err != "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: applied is %v, and the error is %v", name, applied, err)
		}
		if applied && c.writer.repeats(last) != c.repeats {
			t.Errorf("%s: repeats is %v", name, !c.repeats)
		}
	}
}

// An update without By on release bf67d1d keeps the first value of the header and drops any others.
func TestTheWriterOfAnEventIsOneHeaderValue(t *testing.T) {
	want := byEvent("billing.from.ORDERS", "orders.paid", " any\ntext ", 7).succeeding(writer{seen: "orders.placed=5"})
	b := bucket{shared: &sharedBucket{}}
	stored := b.newEntry(read.Message{}, []byte("1"), want, 0).Header.Get(headerBy)
	if got := lastWriter(nats.Header{headerBy: {stored}}); got != want || strings.Contains(stored, "\n") {
		t.Errorf("%+v is stored as %q and comes back as %+v", want, stored, got)
	}
}
