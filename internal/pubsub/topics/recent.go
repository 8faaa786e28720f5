package topics

import (
	"cmp"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
)

const cacheSize, cacheBytes = 1024, 1 << 20 // the limits of one topic's cache

// outageThreshold is how long a node must be out of contact with NATS before it assumes that messages may have been
// stored and removed without its knowledge.
const outageThreshold = 5 * time.Second

// topic is the state that all followers of one topic on this node share.
type topic struct {
	name, subject string
	feed          string // the subject on which the server republishes messages
	sub           *nats.Subscription
	followers     int // guarded by Topics.mu

	// These fields are owned by the poll goroutine.
	polled      uint64 // polling is complete up to this sequence number
	polledEpoch int    // the epoch to which polled belongs

	mu          sync.Mutex
	recent      []read.Message         // the latest messages, without gaps; the elements are immutable
	size        int                    // the total body size of recent, in bytes
	from        uint64                 // recent is complete from the message after this one
	last        uint64                 // the sequence number of the last message in recent
	latest      uint64                 // the highest sequence number known to have been stored
	latestTime  time.Time              // when message latest was stored
	epoch       int                    // how often the stream was found to be replaced
	synced      bool                   // whether the stream leader has been asked for the last message
	changed     chan struct{}          // closed and replaced when latest increases
	reads       map[uint64]*sharedRead // reads in progress, by starting position
	lastContact time.Time              // when the node last heard from NATS
	outages     int                    // the number of outages so far
}

func newTopic(cluster, name string, polled uint64) *topic {
	return &topic{
		name: name, subject: logSubject(cluster, name), feed: feedSubject(cluster, name), polled: polled,
		changed: make(chan struct{}), reads: map[uint64]*sharedRead{}, lastContact: time.Now(),
	}
}

// handleRepublished adds a republished message to the cache and wakes the followers.
func (f *topic) handleRepublished(msg *nats.Msg) {
	m := read.DecodeDirect(msg)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.recordContact()
	f.resetIfReplaced(m)
	if m.Seq <= f.last { // A new stream leader can republish a message again.
		return
	}
	if m.Before > f.last || m.Before == 0 { // There is a gap, or the earlier messages were removed.
		f.recent, f.size, f.from = nil, 0, cmp.Or(m.Before, m.Seq-1)
	}
	f.recent, f.size, f.last = append(f.recent, m), f.size+len(m.Data), m.Seq
	for len(f.recent) > cacheSize || f.size > cacheBytes && len(f.recent) > 1 {
		f.size, f.from = f.size-len(f.recent[0].Data), f.recent[0].Seq
		f.recent = f.recent[1:]
	}
	f.advanceLatest(m)
}

// recordContact records contact with NATS, and counts an outage if the previous contact was too long ago.
func (f *topic) recordContact() {
	now := time.Now()
	if now.Sub(f.lastContact) > outageThreshold {
		f.outages++
	}
	f.lastContact = now
}

// advanceLatest records that m exists, and wakes the followers if that is news.
func (f *topic) advanceLatest(m read.Message) {
	if m.Seq > f.latest {
		f.latest, f.latestTime = m.Seq, m.Time
		close(f.changed)
		f.changed = make(chan struct{})
	}
}

// resetIfReplaced starts a new epoch if m is newer than the latest message but has no higher sequence number. That
// happens only if the stream was recreated or restored from a backup. The caller must pass m to advanceLatest next.
func (f *topic) resetIfReplaced(m read.Message) {
	if m.Seq == 0 || m.Seq > f.latest || !m.Time.After(f.latestTime) {
		return
	}
	f.recent, f.size, f.from, f.last, f.latest = nil, 0, 0, 0, 0
	f.reads = map[uint64]*sharedRead{}
	f.epoch++
}

// endPosition returns the position of the latest known message.
func (f *topic) endPosition() position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return position{seq: f.latest, epoch: f.epoch}
}

// position identifies the last message that a follower has seen.
type position struct {
	seq      uint64
	epoch    int // the topic.epoch to which seq belongs
	caughtUp int // 1 + topic.outages when the follower was last caught up, or 0
}

// cachedAfter returns the cached messages after a position. If the follower is caught up, it returns a channel that is
// closed when a new message arrives. If both results are nil, the follower must read from the stream.
func (f *topic) cachedAfter(at *position) ([]read.Message, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case at.epoch != f.epoch:
		return nil, nil
	case at.seq >= f.from && at.seq < f.last:
		i := sort.Search(len(f.recent), func(i int) bool { return f.recent[i].Seq > at.seq })
		return slices.Clip(f.recent[i:]), nil
	case at.seq < f.latest:
		return nil, nil
	case at.seq == f.latest:
		at.caughtUp = 1 + f.outages
	}
	return nil, f.changed
}

// missedNothing reports whether a follower was caught up and the node has had no outage since. Such a follower has
// missed nothing, even if the last message that it saw has expired.
func (f *topic) missedNothing(at position) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return at.caughtUp == 1+f.outages
}
