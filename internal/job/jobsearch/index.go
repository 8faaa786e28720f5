package jobsearch

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/wire"
)

// The server can filter only by subject, and the subject of a record is the hash of its ID. The index therefore tells a
// search which sequences of the bucket it need not read.
//
// A node describes each record that it writes in about 8 bytes: its sequence, the sequence that it replaces, and hashes
// of its kind, state and labels. The node whose write happens to get the sequence n*segmentSpan publishes its buffered
// entries as segment n. This needs no coordination, and costs one write per segmentSpan for any number of nodes.
//
// The message at a sequence never changes, so an entry is never out of date. A sequence without an entry is read, so
// nothing is missed if a node crashes, a segment is lost, or a writer keeps no index.
//
// In a stream of its own, the index would be cheaper to read. But it could then outlive a bucket that was deleted,
// restored or cut short by a power failure, and would hide the jobs that reuse the sequences.
//
// A segment begins with the byte 1. Each entry has the difference to the previous sequence as a signed varint, the
// distance to the revision that it replaces (or 0) and the number of tags as unsigned varints, and the tags. A tag is the
// low 16 bits, big-endian, of the CRC-32 (IEEE) of "kind:<kind>", "state:<state>", "root:<generation of the first
// ancestor>" or "label:<name>=<value>". Every job that the reconciler has to examine also has the tag of "waiting".
const (
	segmentSpan    = wire.JobIndexSpan
	segmentVersion = 1
	maxSegment     = 32 << 10 // bytes

	// queuedLifetime is a generous guess of how long a job that is due stays queued. A longer one would let the index
	// outgrow the records of a busy kind with a short retention.
	queuedLifetime = 3 * time.Hour
	// maxWaitLifetime caps the guess for a job that is not due. A wait usually ends long before its timeout, which can be
	// centuries away.
	maxWaitLifetime = jobrecord.LongRetention
)

// tag is a hash of one property of a job. A collision only makes a search read a record in vain.
type tag uint16

// tagOf returns the low half of the CRC-32. Package crc32 would allocate a copy of the text.
func tagOf(property string) tag {
	sum := ^uint32(0)
	for i := range len(property) {
		sum = crc32.IEEETable[byte(sum)^property[i]] ^ sum>>8 // The truncations are intended.
	}
	return tag(^sum)
}

func kindTag(kind string) tag            { return tagOf("kind:" + kind) }
func rootTag(identity string) tag        { return tagOf("root:" + identity) }
func stateTag(state jobrecord.State) tag { return tagOf("state:" + string(state)) }

func labelTag(name, value string) tag { return tagOf("label:" + name + "=" + value) }

// appendTags appends the tags by which the record can be found.
func appendTags(tags []tag, j *jobrecord.Record) []tag {
	tags = append(tags, kindTag(j.Kind), stateTag(j.State))
	// The reconciler searches for this tag. A running job is also reported as waiting if its node dies.
	if j.IsUnsettled() && j.State != jobrecord.Waiting {
		tags = append(tags, stateTag(jobrecord.Waiting))
	}
	if root := j.Root(); root != "" && (!j.IsFinal() || !j.StopsBy.IsZero()) {
		tags = append(tags, rootTag(root))
	}
	for name, value := range j.Labels {
		tags = append(tags, labelTag(name, value))
	}
	return tags
}

// requiredTags returns the tags that every match has.
func (f *Query) requiredTags() (tags []tag) {
	if f.Root != "" {
		tags = append(tags, rootTag(f.Root))
	}
	if f.Kind != "" {
		tags = append(tags, kindTag(f.Kind))
	}
	if f.State != "" {
		tags = append(tags, stateTag(f.State))
	}
	for name, value := range f.Labels {
		tags = append(tags, labelTag(name, value))
	}
	return tags
}

// indexEntry describes one write to the bucket.
type indexEntry struct {
	seq      uint64
	replaced uint64 // the previous revision of the key, or 0
	tags     []tag
}

// segment is a sequence of encoded index entries.
type segment struct {
	data      []byte
	last      uint64          // the sequence of the last entry, to which the next one is relative
	lifetimes []time.Duration // how long each record will probably exist
}

func (s *segment) add(e indexEntry, lifetime time.Duration) {
	if s.data == nil {
		s.data = append(make([]byte, 0, 1<<10), segmentVersion)
	}
	s.data = binary.AppendVarint(s.data, int64(e.seq-s.last)) // Replies arrive out of order.
	distance := uint64(0)
	if e.replaced != 0 {
		distance = e.seq - e.replaced
	}
	s.data = binary.AppendUvarint(binary.AppendUvarint(s.data, distance), uint64(len(e.tags)))
	for _, t := range e.tags {
		s.data = binary.BigEndian.AppendUint16(s.data, uint16(t))
	}
	s.last, s.lifetimes = e.seq, append(s.lifetimes, lifetime)
}

// ttl returns the time after which 15 of 16 records are gone. The rest are cheaper to read than to index.
func (s *segment) ttl() time.Duration {
	slices.Sort(s.lifetimes)
	return s.lifetimes[len(s.lifetimes)*15/16].Round(time.Second)
}

// decodeSegment calls visit for each entry, up to the first malformed one. The tags are valid only during the call.
func decodeSegment(data []byte, visit func(indexEntry)) {
	if len(data) == 0 || data[0] != segmentVersion {
		return
	}
	var e indexEntry
	for data = data[1:]; ; {
		delta, n := binary.Varint(data)
		if n <= 0 {
			return
		}
		distance, m := binary.Uvarint(data[n:])
		if m <= 0 {
			return
		}
		count, k := binary.Uvarint(data[n+m:])
		if k <= 0 || count > uint64(len(data[n+m+k:]))/2 {
			return
		}
		data = data[n+m+k:]
		e.seq, e.replaced, e.tags = e.seq+uint64(delta), 0, e.tags[:0] // The sum wraps around as in add.
		if distance != 0 {
			e.replaced = e.seq - distance
		}
		for range count {
			e.tags, data = append(e.tags, tag(binary.BigEndian.Uint16(data))), data[2:]
		}
		visit(e)
	}
}

// hasTags reports whether the entry has all of the wanted tags.
func (e *indexEntry) hasTags(wanted []tag) bool {
	return !slices.ContainsFunc(wanted, func(t tag) bool { return !slices.Contains(e.tags, t) })
}

// Index is one node's access to the index of a cluster. It buffers the entries of that node's writes.
type Index struct {
	NC      *nats.Conn   // the connection of the node
	Cluster wire.Cluster // the cluster whose jobs are indexed

	mu         sync.Mutex
	pending    segment
	reconnects uint64 // of the connection, when the pending entries were written
}

// BeginWrite is called before j is written. The result is called with the sequence of a successful write.
func (x *Index) BeginWrite(j *jobrecord.Record, now time.Time) (written func(seq uint64)) {
	replaced := j.Revision
	x.mu.Lock()
	known := x.pending.last
	x.mu.Unlock()
	return func(seq uint64) {
		e := indexEntry{seq: seq, replaced: replaced, tags: appendTags(make([]tag, 0, 32), j)}
		full := x.add(e, guessLifetime(j, now), seq <= known, x.NC.Stats().Reconnects)
		if full.data == nil {
			return
		}
		write.PublishHint(x.NC, &nats.Msg{ // Without the segment, searches read its records.
			Subject: x.indexSubject(seq / segmentSpan), Data: full.data,
			Header: nats.Header{jetstream.MsgTTLHeader: {full.ttl().String()}},
		})
	}
}

// guessLifetime returns how long a revision of a record will probably exist.
func guessLifetime(j *jobrecord.Record, now time.Time) time.Duration {
	if j.State.Ended() {
		return j.TTL(now)
	}
	return min(max(j.Due.Sub(now), 0), maxWaitLifetime) + queuedLifetime
}

// add buffers an entry, and returns the buffer if it is this node's turn to publish it.
func (x *Index) add(e indexEntry, lifetime time.Duration, rewound bool, reconnects uint64) (full segment) {
	x.mu.Lock()
	defer x.mu.Unlock()
	// Sequences are reused if the bucket is restored from a backup or a server loses its newest writes, and the buffered entries
	// would then hide other jobs.
	if rewound || reconnects != x.reconnects || len(x.pending.data) > maxSegment {
		x.pending, x.reconnects = segment{}, reconnects
	}
	x.pending.add(e, lifetime)
	if e.seq%segmentSpan == 0 {
		full, x.pending = x.pending, segment{}
	}
	return full
}

func (x *Index) indexSubject(n uint64) string {
	return x.Cluster.KeySubject(wire.Jobs, wire.JobIndexKey(n))
}
