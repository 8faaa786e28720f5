package state

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	// pollInterval is how often a watcher polls. A new stream leader does not republish its predecessor's writes, and no
	// server announces that a message has expired or was purged.
	pollInterval = time.Second
	// countInterval is how often the watcher of a prefix looks for purged keys in a store that keeps changing.
	countInterval = 30 * time.Second
)

// pollState is what a watcher remembers of its last poll.
type pollState struct {
	created  time.Time
	firstSeq uint64
	messages uint64
	shrunkAt time.Time // when the number of messages last fell

	// When the subjects of the scope were last counted, and the last sequence and the number of messages at that time.
	countedAt                   time.Time
	countedSeq, countedMessages uint64
}

// poll detects the changes that come without a notification: writes that were not republished, expired keys, purged
// keys and a replaced stream.
func (w *watcher) poll(ctx context.Context) error {
	info, err := w.notifications.pollInfo(ctx, w.bucket, w.revision)
	if err != nil {
		return err
	}
	state := info.State

	if err := w.checkHistory(ctx); err != nil {
		return err
	}
	if info.server != w.server { // The report may precede a restart.
		return nil
	}

	isRecreated := !w.polls.created.IsZero() && !w.polls.created.Equal(info.Created)
	w.polls.created = info.Created
	if isRecreated {
		return errRescan
	}

	if w.isAheadOf(info) {
		return errRescan
	}
	if state.LastSeq < w.revision {
		return nil
	}

	w.chores.expired = w.fireTimers(info.TimeStamp)
	if err := w.findRemovals(ctx, state); err != nil {
		return err
	}
	w.findWrites(state)

	w.polls.firstSeq = state.FirstSeq
	w.polledEnd = state.LastSeq
	w.polls.messages = state.Msgs
	return nil
}

// findWrites notes whether the bucket has writes that concern the watcher.
func (w *watcher) findWrites(state jetstream.StreamState) {
	if w.isBehind || state.LastSeq == w.revision || state.Msgs == 0 {
		return
	}

	// The order matters: a notification closes the channel when it counts as announced.
	areOtherKeys := w.scope.filter() != allKeys && w.notifications.hasAnnounced(w.revision+1, state.LastSeq) && !isClosed(w.changed)
	if areOtherKeys {
		w.revision = state.LastSeq
		return
	}

	w.isBehind = true

	// If the server has removed the last messages, no page reaches the last sequence, but a snapshot does.
	if state.LastSeq == w.polledEnd {
		w.chores.firstSeq = state.FirstSeq
	}
}

// findRemovals looks for subjects that have lost their message. A write replaces the message of its subject, so once the
// leader has reached the watcher's revision, it has at least as many subjects as the index, unless some were removed.
func (w *watcher) findRemovals(ctx context.Context, state jetstream.StreamState) error {
	stored, err := w.countStored(ctx, state)
	if err != nil {
		return err
	}

	missing := len(w.entries) - stored
	mayHaveAged := w.scope.filter() != allKeys && state.FirstSeq > w.polls.firstSeq // A prefix is not counted at every poll.
	if missing <= 0 && !mayHaveAged {
		return nil
	}

	// A MaxAge removes the oldest messages, which need no scan. They may also have been replaced, which a snapshot shows.
	aged := len(w.listBefore(state.FirstSeq))
	if missing > aged {
		return errRescan
	}
	if aged > 0 {
		w.chores.firstSeq = state.FirstSeq
	}
	return nil
}

// countStored returns how many subjects of the scope have a message. For a prefix, or beside the rows of an outbox, that
// takes a request, so it returns the size of the index unless there is a reason to doubt it.
func (w *watcher) countStored(ctx context.Context, state jetstream.StreamState) (int, error) {
	mayHideRemovals := w.shared.outbox.isUsed.Load() && int(state.Msgs) >= len(w.entries)
	if w.scope.filter() == allKeys && !mayHideRemovals {
		return int(state.Msgs), nil
	}

	// A store with expiring keys or with an outbox shrinks all the time, so only a rare loss of messages suggests a purge.
	suggestsPurge := false
	if state.Msgs < w.polls.messages {
		suggestsPurge = time.Since(w.polls.shrunkAt) >= countInterval
		w.polls.shrunkAt = time.Now()
	}

	hasChanged := state.LastSeq != w.polls.countedSeq || state.Msgs != w.polls.countedMessages
	isDue := hasChanged && time.Since(w.polls.countedAt) >= countInterval
	if len(w.entries) == 0 || (!suggestsPurge && !isDue) {
		return len(w.entries), nil
	}

	stored, err := w.countScope(ctx)
	if err != nil {
		return 0, err
	}

	w.polls.countedAt = time.Now()
	w.polls.countedSeq = state.LastSeq
	w.polls.countedMessages = state.Msgs
	return stored, nil
}

// countScope asks the leader how many subjects of the scope have a message.
func (w *watcher) countScope(ctx context.Context) (int, error) {
	if filter := w.scope.filter(); filter != allKeys {
		return w.countSubjects(ctx, filter)
	}

	stored, err := w.countKeys(ctx)
	if err == nil && stored < len(w.entries) { // A count is too low if a row was committed during it.
		return w.countKeys(ctx)
	}
	return stored, err
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
