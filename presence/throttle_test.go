package presence

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

const slowLink = 1_000_000 // bits per second

// fill adds entries of 4 KB.
func fill(t *testing.T, d *Directory[string], entries int) {
	for i := range entries {
		add(t, d, fmt.Sprint("device.", i), strings.Repeat("x", 4000))
	}
}

func awaitEntries(t *testing.T, d *Directory[string], want int, limit time.Duration) {
	t.Helper()
	for deadline := time.Now().Add(limit); len(d.List("")) != want; pass(limit / 50) {
		if time.Now().After(deadline) {
			t.Errorf("%s has %d entries after %v, want %d", d.node.ID(), len(d.List("")), limit, want)
			return
		}
	}
}

// keepLock fails the test unless the node of d holds a lock throughout f.
func keepLock(t *testing.T, d *Directory[string], f func()) {
	t.Helper()
	must(t, d.node.Lock(t.Context(), "billing", func(held context.Context, _ cluster.Term) error {
		f()
		return context.Cause(held)
	}))
}

func TestBurstEndangersNoLease(t *testing.T) {
	natstest.Heavy(t)
	const entries = 720 // The slow link carries them in 24 s.
	for _, owners := range []int{1, 6} {
		t.Run(fmt.Sprint(owners, " owners"), func(t *testing.T) {
			runLab(t, func(t *testing.T, l *lab) {
				var all []*Directory[string]
				for i := range owners {
					all = append(all, l.join(fmt.Sprint("owner", i)))
				}
				fast := l.join("fast")
				slow := l.join("slow")
				pass(time.Second)
				l.links["slow"].SetBandwidth(slowLink)
				snapshots := l.count(nil, ".presence.node.", "until")

				keepLock(t, slow, func() {
					for _, d := range all {
						fill(t, d, entries/owners)
					}
					awaitEntries(t, fast, entries, 2*maxBroadcastDelay)
					awaitEntries(t, slow, entries, 30*time.Second)
				})
				if got := snapshots.Load(); got != 0 {
					t.Errorf("the readers have fetched %d pages of snapshots, want only changes", got)
				}
			})
		})
	}
}

func TestSlowOwnerKeepsItsLease(t *testing.T) {
	natstest.Heavy(t)
	runLab(t, func(t *testing.T, l *lab) {
		owner := l.join("owner")
		reader := l.join("reader")
		l.links["owner"].SetBandwidth(slowLink)

		keepLock(t, owner, func() {
			fill(t, owner, 720)
			awaitEntries(t, reader, 720, 35*time.Second)
		})

		pass(backlogRetention + maxBeaconInterval)
		owner.mu.RLock()
		defer owner.mu.RUnlock()
		if got := len(owner.journal.backlog); got != 0 {
			t.Errorf("the owner retains %d changes, want none", got)
		}
	})
}

// The slow link carries half of the changes. A value is replaced by an addition and a removal, which must stay in order.
func TestSustainedChangesStayInOrder(t *testing.T) {
	natstest.Heavy(t)
	runLab(t, func(t *testing.T, l *lab) {
		owner := l.join("owner")
		remove := add(t, owner, "ann", "")
		slow := l.join("slow")
		l.links["slow"].SetBandwidth(slowLink)

		keepLock(t, slow, func() {
			for range 500 {
				removeOld := remove
				remove = add(t, owner, "ann", strings.Repeat("x", 12_000))
				removeOld()

				pass(50 * time.Millisecond)
				if got := len(slow.Lookup("ann")); got < 1 || got > 2 {
					t.Errorf("got %d entries, want the old one, the new one or both", got)
					break
				}
			}
			remove()
			awaitEntries(t, slow, 0, time.Minute)
		})
	})
}

// Nodes of earlier releases would need a snapshot for changes that are only announced.
func TestBurstIsBroadcastOnFastLinks(t *testing.T) {
	natstest.Heavy(t)
	runLab(t, func(t *testing.T, l *lab) {
		owner := l.join("owner")
		reader := l.join("reader")
		l.SetLatency(func() time.Duration { return time.Millisecond })
		pass(time.Second)

		requests := l.count(l.links["reader"], ".presence.node.", "")
		fill(t, owner, 1000)
		awaitEntries(t, reader, 1000, 100*time.Millisecond)
		if got := requests.Load(); got != 0 {
			t.Errorf("the reader has sent %d requests, want none", got)
		}
	})
}

func TestHungMemberHardlyDelaysABurst(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		owner := l.join("owner")
		reader := l.join("reader")
		l.join("hung")
		pass(time.Second)

		l.links["hung"].Silence()
		fill(t, owner, 50)
		awaitEntries(t, reader, 50, 2*maxBroadcastDelay)
	})
}

func TestSlowSnapshotsFinishAndMarkNothing(t *testing.T) {
	natstest.Heavy(t)
	runLab(t, func(t *testing.T, l *lab) {
		for i := range maxFetches + 1 {
			fill(t, l.join(fmt.Sprint("owner", i)), 70)
		}
		pass(time.Second)

		observer := l.prepare("observer")
		l.links["observer"].SetBandwidth(slowLink / 4) // It carries the entries in 46 s.
		must(t, observer.node.Observe(t.Context()))
		for range 60 {
			pass(time.Second)
			if got := describe(observer.List("device.0")...); strings.Contains(got, "?") {
				t.Fatalf("got the entries %s, want only ready ones", got)
			}
		}
		awaitEntries(t, observer, (maxFetches+1)*70, time.Second)
	})
}

func TestSnapshotResumes(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		fill(t, l.join("owner"), 100)
		pass(time.Second)

		firstPages := l.count(nil, ".presence.node.", `{"until"`)
		l.SetTrap(testbed.Trap{Effect: testbed.LoseReply, Skip: 1, Match: func(p testbed.Publish) bool {
			return strings.Contains(p.Subject, ".presence.node.") && bytes.Contains(p.Payload, []byte("until"))
		}})

		if got := len(l.join("reader").List("")); got != 100 || firstPages.Load() != 1 {
			t.Errorf("got %d entries from %d snapshots, want 100 from one", got, firstPages.Load())
		}
	})
}

func TestPagesFollowBandwidthAndNotLatency(t *testing.T) {
	const latency = 600 * time.Millisecond
	s := newPageSizer()
	s.recordRoundTrip(latency)

	s.recordFullPage(latency + 10*time.Millisecond)
	if s.limit != maxMessageBytes {
		t.Errorf("a fast link gets pages of %d bytes, want %d", s.limit, maxMessageBytes)
	}

	s.recordFullPage(latency + 8*maxQueueTime)
	if s.limit != maxMessageBytes/8 {
		t.Errorf("a slow link gets pages of %d bytes, want %d", s.limit, maxMessageBytes/8)
	}
}
