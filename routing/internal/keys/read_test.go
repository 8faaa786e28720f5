package keys

import (
	"context"
	"errors"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/dispatch"
	"github.com/catga/catga-go/routing/internal/handler"
)

// A new dispatcher does not find a message that the checkpoint lists as open. The message is done only if the server
// that says so has caught up with the checkpoint.
func TestMissingOpenMessage(t *testing.T) {
	l := newLab(t)
	n := l.join(t, "n", func(context.Context, *handler.Message) error { return nil })
	natstest.Eventually(t, "the node dispatches", func() bool { return n.dispatchers[3].Load() != nil })
	n.Close()
	_, stored, err := n.progressOf(t, 3)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		open, claim uint64 // sequences of the open message and of the new dispatcher's checkpoint
		want        error
	}{
		"the message was purged":     {open: stored - 1, claim: stored},
		"the server has neither yet": {open: stored + 100, claim: stored + 101, want: errStaleRead},
	} {
		d := ofKeys(&dispatcher{Keys: n.Keys, partition: 3, ctx: t.Context(), loop: dispatch.NewLoop(t.Context(), 0), revision: c.claim})
		d.previous = checkpoint{Read: c.open, Open: encodeDeltas([]uint64{c.open})}
		d.cursor = d.initPositions()
		d.startRead()
		if err := (<-d.loop.Results())(); !errors.Is(err, c.want) {
			t.Errorf("%s: got error %v, want %v", name, err, c.want)
		}
		if skipped := d.cursor >= c.open; skipped != (c.want == nil) {
			t.Errorf("%s: the open message counts as done: %v", name, skipped)
		}
	}
}
