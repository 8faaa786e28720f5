package jobspace

import (
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/provision"
)

const (
	// outcomeBytes is how much a record grows when its job finishes with a result of a few bytes, apart from the ID of the
	// node, which it then has twice.
	outcomeBytes = 84
	// entryOverhead is about what the server stores for an entry besides its body: subject, headers and framing.
	entryOverhead = 220
	// assumedLimit stands for the limit of a bucket that does not exist yet. No bucket is smaller.
	assumedLimit = 1 << 20
	unlimited    = 1 << 62

	// measurementLifetime is how long a node relies on a measurement.
	measurementLifetime = time.Second
	// nodeShare is the inverse of the share of the free space that one node may fill between two measurements. Nodes do
	// not coordinate, so it bounds how far they overshoot together.
	nodeShare = 32
)

// The thresholds of the bucket are counted in parts of its limit.
const (
	allParts    = 32
	roomyParts  = 4
	sweptParts  = 28
	tightParts  = 29
	urgentParts = 30
	fullParts   = 31
)

// padding returns the space that a record needs for its outcome, unless the job has run or its input provides that space.
// node is an ID that is about as long as that of the node which will run the job.
func padding(r *jobrecord.Record, node string) int {
	if !r.IsUntouched() || r.Input.IsComplete() {
		return 0
	}
	return outcomeBytes + 2*len(node)
}

// usage is a measurement of the bucket.
type usage struct {
	bytes    int64
	limit    int64 // the size that the thresholds refer to
	capacity int64 // the size at which NATS refuses writes; above limit if a node has raised it
	expected int64 // see provision.ExpectedLimit
	entries  int64
	firstSeq uint64
	lastSeq  uint64
	now      time.Time // by the clock of the server
}

// unknownUsage stands for the measurement of a NATS user who may start jobs, but not read the size of the bucket. Only
// NATS refuses its jobs.
func unknownUsage() usage { return usage{limit: unlimited, capacity: unlimited} }

func usageOf(info *jetstream.StreamInfo) usage {
	c, state := info.Config, info.State
	u := usage{
		bytes: int64(state.Bytes), limit: provision.NominalLimit(c.MaxBytes, c.Metadata), capacity: c.MaxBytes,
		entries: int64(state.Msgs), firstSeq: state.FirstSeq, lastSeq: state.LastSeq, now: info.TimeStamp,
	}
	u.expected = provision.ExpectedLimit(info)
	if c.MaxBytes <= 0 { // An operator has removed the limit while nodes were running.
		u.limit, u.capacity = unlimited, unlimited
	}
	if c.MaxMsgs > 0 && state.Msgs > 0 { // An operator's limit on messages counts as the size of that many.
		equivalent := float64(c.MaxMsgs) * float64(state.Bytes) / float64(state.Msgs)
		u.capacity = int64(min(float64(u.capacity), equivalent))
		u.limit = min(u.limit, u.capacity)
		u.expected = u.limit
	}
	return u
}

// roomyBytes is the space that data may take which jobs can do without.
func (u usage) roomyBytes() int64 { return max(u.limit, u.expected) / (allParts / roomyParts) }

func (u usage) isRoomy() bool { return u.bytes < u.roomyBytes() }

// backlogProbe returns a sequence after which about roomyBytes were written. Jobs tend to finish in order, so if the job
// there is unfinished, the backlog is long.
func (u usage) backlogProbe() uint64 {
	entries := uint64(float64(u.entries) * float64(u.roomyBytes()) / float64(u.bytes))
	return u.lastSeq - min(entries, u.lastSeq)
}

// isTight reports whether it is time to shrink or remove finished jobs.
func (u usage) isTight() bool { return u.bytes > u.limit/allParts*tightParts }

// isDense reports whether the entries are small on average. A full bucket then holds over a million of them per GiB.
func (u usage) isDense() bool { return u.bytes <= u.entries*maxSmallBytes }

// isUrgent reports whether a write is waiting for need bytes, or soon will be.
func (u usage) isUrgent(need int64) bool {
	return need > u.excess() || u.bytes > u.limit/allParts*urgentParts
}

// excess returns how many bytes a sweep has to remove.
func (u usage) excess() int64 { return u.bytes - u.limit/allParts*sweptParts }

// headroom returns how many bytes new jobs may still take. It may be negative. Children may also take half of the
// reserve, because their parents were accepted and cannot finish without them.
func (u usage) headroom(isChild bool) int64 {
	threshold := u.limit / allParts * fullParts
	if isChild {
		threshold += (u.capacity - threshold) / 2
	}
	return threshold - u.bytes
}

// raisedLimits returns the limits that a node tries for a full bucket, largest first. They depend only on the old limit,
// because NATS would discard records if one node lowered what another has set. They are odd, so that they differ from any
// size that an operator sets later.
func raisedLimits(limit int64) (limits []int64) {
	for extra := max(limit, 64<<20); extra >= limit/16; extra /= 2 {
		limits = append(limits, (limit+extra)|1)
	}
	return limits
}

// ledger tracks what a node has added to the bucket since it last measured it.
type ledger struct {
	usage    usage
	measured time.Time // zero before the first measurement, and after a refused write

	backlogged bool // see usage.backlogProbe
	probed     time.Time

	// These are running totals of bytes.
	admitted int64 // of new jobs
	settled  int64 // of those new jobs whose write has returned
	written  int64 // of all writes
	// included is how much of admitted, and seen how much of written, the measurement is known to contain.
	included, seen int64

	largestWaiting int64 // the largest record that awaits the next measurement
}

// admission is the answer to a request for space.
type admission int

const (
	granted      admission = iota
	needsMeasure           // The measurement is too old, or this node has used up its share.
	needsSpace
)

// admit decides on a new record, and counts it if it is granted. Only a measurement that is fresh, which means that it
// began after the request, can refuse it.
func (l *ledger) admit(size int64, isChild, fresh bool, now time.Time) admission {
	headroom, pending := l.usage.headroom(isChild), l.admitted-l.included
	switch {
	case fresh && size > headroom:
		l.largestWaiting = max(l.largestWaiting, size)
		return needsSpace
	case fresh && pending == 0:
	case !fresh && l.isExpired(now), pending+size > headroom/nodeShare:
		l.largestWaiting = max(l.largestWaiting, size)
		return needsMeasure
	}
	l.admitted += size
	return granted
}

// incoming returns how many bytes this node is about to add to the bucket.
func (l *ledger) incoming() int64 {
	return l.admitted - l.settled + max(l.largestWaiting, entryOverhead)
}

// keepsInput reports whether there is space for the input of a job. An input helps to repair a waiting job and to
// understand one that has failed, but must not reduce by much how many jobs the bucket holds.
func (l *ledger) keepsInput(r *jobrecord.Record) bool {
	switch {
	case r.Life.KeepsInput:
		return true
	case r.HasSpareInput(): // It must not displace the inputs that callers can read later.
		return l.usage.bytes+l.admitted-l.included < l.usage.roomyBytes()/2
	case l.usage.isRoomy():
		return true
	case r.IsActive():
		return !l.backlogged
	}
	return r.State != jobrecord.Done && !l.usage.isTight()
}

func (l *ledger) isExpired(now time.Time) bool { return now.Sub(l.measured) > measurementLifetime }

// isOutdated reports whether the writes of this node call for a new measurement.
func (l *ledger) isOutdated(now time.Time) bool {
	return l.isExpired(now) || l.written-l.seen > max(l.usage.headroom(false), l.usage.limit/8)/nodeShare
}

// record stores a measurement. before is the ledger as it was when the measurement began.
func (l *ledger) record(u usage, before ledger, now time.Time) {
	l.usage, l.measured = u, now
	l.included, l.seen = before.settled, before.written
}
