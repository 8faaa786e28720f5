package kvregistry

import (
	"errors"
	"testing"
	"time"
)

// In a burst of changes, some peer is always ahead. Reading the bucket would only duplicate what the feed delivers.
func TestNoReadWhileTheFeedDelivers(t *testing.T) {
	now := time.Unix(1e9, 0)
	state := catchUp{nextPoll: now.Add(pollInterval)}
	for known := uint64(1); known <= 100; known++ {
		now = now.Add(maxLag / 2)
		if from := state.beginRead(known, known+5, now); from != 0 {
			t.Fatalf("reads from %d although the feed delivers", from)
		}
	}
	if from := state.beginRead(100, 105, now.Add(2*maxLag)); from != 100 {
		t.Errorf("reads from %d after the feed has stopped, want 100", from)
	}
}

func TestCatchUp(t *testing.T) {
	start := time.Unix(1e9, 0)
	fresh := catchUp{nextPoll: start.Add(pollInterval), nextRead: start, nextReload: start.Add(minReloadInterval)}
	for _, c := range []struct {
		what   string
		change func(*catchUp)
		heard  uint64
		after  time.Duration // until the store is read
		from   uint64
	}{
		{"nothing new", func(*catchUp) {}, 7, pollInterval, 7},
		{"a gap", func(c *catchUp) { c.missed = true }, 7, 0, 7},
		{"another node knows more", func(*catchUp) {}, 8, maxLag + time.Millisecond, 7},
		{"another node knows more than there is", func(c *catchUp) { c.checkedPeer = 8 }, 8, pollInterval, 7},
		{"untrue", func(c *catchUp) { c.needsReload = true }, 7, minReloadInterval + time.Millisecond, 1},
		{"a gap after a read", func(c *catchUp) { c.finishRead(7, 7, nil, start, readRetryDelay); c.missed = true }, 7, minReadInterval, 7},
		{"the store failed", func(c *catchUp) { c.finishRead(7, 7, errors.New("x"), start, readRetryDelay) }, 7, readRetryDelay, 7},
		{"away for long", func(c *catchUp) { c.nextPoll = start.Add(-maxReadGap - 1); c.nextReload = start.Add(-1) }, 7, 0, 1},
		{"untrue after everything was read", func(c *catchUp) { c.finishRead(1, 7, nil, start, readRetryDelay); c.needsReload = true }, 7, minReloadInterval + time.Millisecond, 1},
	} {
		state, after, from := fresh, time.Duration(0), uint64(0)
		for c.change(&state); after < time.Minute; after += time.Millisecond {
			if from = state.beginRead(7, c.heard, start.Add(after)); from != 0 {
				break
			}
		}
		if after != c.after || from != c.from {
			t.Errorf("%s: reads from %d after %v, want %d after %v", c.what, from, after, c.from, c.after)
		}
	}
}

func TestOnlyLastingReadFailuresAreAWarning(t *testing.T) {
	now := time.Unix(1e9, 0)
	var state catchUp
	countWarnings := func(err error, period time.Duration) (n int) {
		for end := now.Add(period); now.Before(end); now = now.Add(time.Second) {
			state.finishRead(1, 0, err, now, readRetryDelay)
			if state.claimWarning(now) {
				n++
			}
		}
		return n
	}
	timeout := errors.New("timeout")
	for range 2 {
		if n := countWarnings(timeout, warnAfterFailing) + countWarnings(nil, time.Minute); n != 0 {
			t.Errorf("%d warnings for an election, want none", n)
		}
		if n := countWarnings(timeout, time.Minute) + countWarnings(nil, time.Second); n != 1 {
			t.Errorf("%d warnings for an outage, want 1", n)
		}
	}
}
