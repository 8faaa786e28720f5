package keys

import (
	"errors"
	"strings"
	"time"
	"unique"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// The server republishes the headers of every stored message as a core NATS message; this is the feed. Each feed
// message names the previous sequence of the partition, so the dispatcher detects gaps and fills them from the stream.

// handleFeedMessage adds a republished message unless there is a gap before it.
func (d *dispatcher) handleFeedMessage(m *nats.Msg) {
	stored := read.DecodeDirect(m)
	d.lastSeen = max(d.lastSeen, stored.Seq)
	// An old sequence means that the message was already read or that the stream was rolled back. The next checkpoint
	// write detects a rollback.
	d.dirty = d.dirty || stored.Seq <= d.cursor
	if stored.Before <= d.cursor && !d.reading && !d.isFull() && !d.awaitsConfirmation() {
		d.addMessage(stored)
	}
}

// addMessage queues the next message of the partition, unless the recovered state shows that it is done.
func (d *dispatcher) addMessage(m read.Message) {
	if m.Seq <= d.cursor {
		return
	}
	d.cursor, d.lastRead = m.Seq, position{m.Seq, m.Time}
	d.unread = d.unread.without(m)
	d.queues.recordSize(m)
	d.scheduler.add(m)
}

// addToKey is scheduler.add for a keyed message.
func (d *dispatcher) addToKey(m read.Message) {
	// The value of a header would keep all other headers of its message in memory.
	key, kind := strings.Clone(m.Header.Get(msgstore.HeaderKey)), unique.Make(msgstore.KindOf(m.Header)).Value()
	d.forgetIfReused(m.Seq, m.Time.UnixNano())
	tries, checkpointed := d.recoverMessage(m.Seq, kind, key)
	tries = d.latestTries(m.Seq, tries)
	msg := &message{
		seq: m.Seq, key: key, kind: kind, stored: m.Time,
		failures: tries.failures(), crashes: tries.crashes(), retryAt: tries.retryAt(d.loadedAt), pending: d.runs[m.Seq],
	}
	done := msg.pending == nil && d.done[m.Seq]
	crashes, crashed := d.crashes[m.Seq]
	if !checkpointed && (msg.pending != nil || done || crashed) {
		d.queues.dropKey(msg.key) // this message has started, so the earlier ones of its key are done
	}
	if msg.pending == nil {
		msg.crashes = max(msg.crashes, crashes)
	}
	if checkpointed || done {
		d.queues.addFinished(kind, m.Seq)
		d.dirty = d.dirty || !checkpointed // A leaving worker waits for a checkpoint with its result.
		return
	}
	d.queues.add(msg)
	d.queues.final.set(m.Seq, d.final[m.Seq])
	d.dirty = true // a checkpoint after the message is what reveals a rollback that loses it
}

// isFull reports whether the dispatcher leaves later messages in the stream for now. A takeover reads on regardless, up to the
// last message that its predecessor may have started.
func (d *dispatcher) isFull() bool {
	return d.isExhausted(d.scheduler.countKeys()) && d.cursor >= d.lastStarted
}

// startRead reads the next page in the background if the dispatcher is behind or a periodic read is due.
func (d *dispatcher) startRead() {
	now := time.Now()
	isDue := d.cursor < d.lastSeen || !now.Before(d.nextPoll)
	if d.reading || !isDue || now.Before(d.retryReadAt) || d.isFull() || d.awaitsConfirmation() {
		return
	}
	d.reading = true
	from, lastStarted := d.cursor+1, d.lastStarted
	// A checkpoint after lastStarted exists unless the stream was too full for claimPartition.
	confirm := from <= lastStarted && lastStarted < d.revision
	d.loop.Go(func() func() error {
		q := read.Query{Seq: from, NextBySubj: d.subject()}
		var all []read.Message
		// There is usually nothing to read, and a single get is cheaper than the subscription that a page needs.
		_, ok, err := read.Get(d.ctx, d.nc, d.stream, q)
		if ok {
			q.Batch, q.MaxBytes = d.pageSize, d.pageBytes
			all, err = read.Page(d.ctx, d.nc, d.stream, q)
		}
		if len(all) == 0 && err == nil && confirm {
			err = d.confirmRemoved(from, lastStarted)
		}
		return func() error { return d.handleRead(all, err) }
	})
}

// confirmRemoved checks that the partition has no messages between two sequences. During a takeover, the dispatcher
// treats missing messages as done, so it must not rely on a deposed stream leader that has never received them. A single
// query for both messages and checkpoints settles it: a server that returns something later has everything before it.
func (d *dispatcher) confirmRemoved(from, to uint64) error {
	q := read.Query{Seq: from, NextBySubj: d.names.Subject("*", d.partitionName(d.partition))}
	next, ok, err := read.Get(d.ctx, d.nc, d.stream, q)
	if err == nil && (!ok || next.Seq <= to) {
		return errStaleRead
	}
	return err
}

// handleRead applies the result of startRead. It returns an error if the takeover must start over.
func (d *dispatcher) handleRead(all []read.Message, err error) error {
	d.reading = false
	now := time.Now()
	if errors.Is(err, errStaleRead) {
		return err
	}
	if err != nil {
		d.retryReadAt = now.Add(retryDelay)
		return nil
	}
	if d.noticeReconnect(); d.awaitsConfirmation() {
		return nil
	}
	for _, m := range all {
		d.addMessage(m)
	}
	if len(all) == 0 { // the end of the partition; any remaining open messages were removed
		d.cursor = max(d.cursor, d.previous.horizon())
		d.lastSeen, d.nextPoll = d.cursor, now.Add(pollInterval)
		d.lastStarted = 0
		clear(d.done) // sequences are reused if the server loses messages
		clear(d.storedBy)
		clear(d.failed)
		clear(d.snoozes)
		clear(d.final)
		clear(d.runs)
		clear(d.crashes)
	}
	return nil
}
