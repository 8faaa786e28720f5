package histories

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// bug makes a client replace UpdateMany with something weaker.
type bug string

const (
	noBug     bug = ""
	writeSkew bug = "write skew"
	tornRead  bug = "torn read"
)

func TestPlantedBugsAreFound(t *testing.T) {
	const maxRounds = 60
	for _, planted := range []bug{writeSkew, tornRead} {
		t.Run(string(planted), func(t *testing.T) {
			l := newLab(t, 1, planted)
			for range maxRounds {
				if got, _ := judge(l.playRound(func() {})); got == porcupine.Illegal {
					t.Logf("found in round %d", l.round)
					return
				}
			}
			t.Errorf("got %d legal histories, want an illegal one", maxRounds)
		})
	}
}

func (c client) performWithBug(ctx context.Context, r request) (values, error) {
	switch {
	case r.Verb != "UpdateMany":
	case c.bug == writeSkew && len(r.Writes) > 0:
		return c.transactWithSnapshotIsolation(ctx, r)
	case c.bug == tornRead && len(r.Writes) == 0:
		return c.readSeparately(ctx, r)
	}
	return c.perform(ctx, r)
}

// transactWithSnapshotIsolation reads a consistent snapshot, but detects conflicts only for the keys that it writes.
func (c client) transactWithSnapshotIsolation(ctx context.Context, r request) (values, error) {
	snapshot, err := c.perform(ctx, request{Round: r.Round, Verb: r.Verb, Reads: r.Reads})
	if err != nil {
		return snapshot, err
	}
	time.Sleep(thinkTime) // Other callers get their turn.

	r.Reads = slices.Collect(maps.Keys(r.Writes))
	return snapshot, c.transact(ctx, r, func(current values) error {
		if slices.ContainsFunc(r.Reads, func(key int) bool { return current[key] != snapshot[key] }) {
			return errors.New("write conflict")
		}
		return nil
	})
}

// readSeparately returns values that were each current during the call, but not at the same moment.
func (c client) readSeparately(ctx context.Context, r request) (seen values, err error) {
	for _, key := range r.Reads {
		one, err := c.perform(ctx, request{Round: r.Round, Verb: "Get", Reads: []int{key}})
		if err != nil {
			return seen, err
		}
		seen[key] = one[key]
		time.Sleep(thinkTime) // Other callers get their turn.
	}
	return seen, nil
}
