package keys

import "slices"

// An RPC costs more than a quick handler, so an assignment is a batch of messages of one kind that the worker runs
// sequentially. It consists of the first messages of one key, then those of the next key, and so on. Like queues.go, this
// file has no clock and does no I/O.

// extendBatch adds messages to the assignment that m leads and returns their sequences in the order in which they run.
// A message that may have crashed a node always runs alone.
//
// Other keys join only while more of them are eligible than could run concurrently, so a batch never leaves a handler
// slot idle.
func (l *keyQueues) extendBatch(m *message) (next []uint64) {
	if m.pending != nil || m.crashes > 0 {
		return nil
	}
	k := l.forKind(m.kind)
	next = l.appendFollowers(next, m, k.batchLimit-1)
	for size := min(k.mixedBatchLimit, k.batchLimit); len(next)+1 < size && k.eligible() > k.limit; {
		other := k.takeEligible()
		if other == nil {
			break
		}
		// An assignment carries the retry state of its first message only.
		if other.failures+other.crashes > 0 || l.final[other.seq] != nil {
			k.putBack(other)
			break
		}
		other.running = true
		m.others = append(m.others, other)
		l.extendHorizon(k, other.seq)
		next = l.appendFollowers(append(next, other.seq), other, size-1)
	}
	return next
}

// appendFollowers adds the messages behind a head to a batch until it has the given length.
func (l *keyQueues) appendFollowers(batch []uint64, head *message, length int) []uint64 {
	k := l.forKind(head.kind)
	head.batched = 0
	for _, q := range head.rest {
		if len(batch) >= length || q.kind != k.index || q.crashes > 0 || l.final[q.seq] != nil {
			break
		}
		batch = append(batch, q.seq)
		head.batched++
		l.extendHorizon(k, q.seq)
	}
	return batch
}

// heads returns the first message of each key in the assignment that m leads.
func (m *message) heads() []*message { return append([]*message{m}, m.others...) }

// batchSize returns the number of messages in the assignment that m leads.
func (m *message) batchSize() (n int) {
	for _, head := range m.heads() {
		n += 1 + head.batched
	}
	return n
}

// countCrash counts a crash against every message in the assignment that m leads.
func (m *message) countCrash() {
	for _, head := range m.heads() {
		head.crashes++
		for i := range head.batched {
			head.rest[i].crashes++
		}
	}
}

// advanceBatch dissolves the assignment that m leads, given the last message that the worker reached. Earlier messages
// are done, and later ones become eligible again. It returns the message that was reached, which still counts as
// running, and the number of messages before it. A sequence outside the assignment stands for m.
func (l *keyQueues) advanceBatch(m *message, reached uint64) (current *message, passed int) {
	heads := m.heads()
	m.others = nil
	at := slices.IndexFunc(heads, func(head *message) bool {
		return head.seq == reached ||
			slices.ContainsFunc(head.rest[:head.batched], func(q queued) bool { return q.seq == reached })
	})
	if at < 0 {
		at, reached = 0, m.seq
	}
	for _, head := range heads[:at] {
		for range head.batched + 1 {
			head = l.popHead(head)
			passed++
		}
		l.scheduleHead(head)
	}
	for current = heads[at]; current.seq != reached; passed++ {
		current = l.popHead(current)
	}
	current.running = true
	for _, head := range slices.Backward(heads[at+1:]) {
		l.forKind(head.kind).putBack(head)
	}
	return current, passed
}
