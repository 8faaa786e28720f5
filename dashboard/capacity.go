package dashboard

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// capacityTimeout is short, so that a stream without a leader does not delay the rest of the State.
	capacityTimeout = time.Second
	// mailboxLimit is how many messages of one kind a mailbox holds.
	mailboxLimit = 10_000
)

// readFullStreams returns the streams that are out of space, or for which due messages are waiting. A stream that
// cannot be read keeps its entry from the last State.
func (i *Inspector) readFullStreams(ctx context.Context, now time.Time) (full []FullStream) {
	ctx, cancel := context.WithTimeout(ctx, capacityTimeout)
	defer cancel()
	layout := slices.Collect(wire.Layout())
	infos, errs := make([]streamInfo, len(layout)), make([]error, len(layout))
	var reading sync.WaitGroup
	for n, l := range layout {
		reading.Go(func() { infos[n], errs[n] = i.readStream(ctx, l.Stream) })
	}
	blocked := i.findBlockedStream(ctx)
	reading.Wait()
	for n, info := range infos {
		f := FullStream{Name: info.name, Bytes: info.State.Bytes, MaxBytes: info.Config.MaxBytes}
		f.Blocking = f.Name == blocked
		isFull := f.Blocking || info.isOutOfSpace(layout[n].Stream, i.node.Conn().MaxPayload())
		if errs[n] != nil && i.last != nil {
			if at := slices.IndexFunc(i.last.FullStreams, func(s FullStream) bool { return s.Name == f.Name }); at >= 0 {
				f, isFull = i.last.FullStreams[at], true
			}
		}
		if f.Since = i.trackCondition("full "+f.Name, isFull, now); isFull {
			full = append(full, f)
		}
	}
	return full
}

// findBlockedStream returns the destination stream of the oldest message that was refused when it came due, or "".
func (i *Inspector) findBlockedStream(ctx context.Context) string {
	names := wire.Cluster(i.node.Cluster())
	m, ok, err := streams.Get(ctx, i.node.Conn(), names.Stream(wire.Later),
		streams.Query{Seq: 1, NextBySubj: names.Subject(wire.Delayed, wire.BlockedName(">"))})
	if err != nil || !ok {
		return ""
	}
	return names.StreamOf(names.DestinationSubject(names.Destination(m.Header.Get(wire.HeaderScheduleTarget))))
}

// isOutOfSpace reports whether a stream rejects messages, or is about to. A stream rejects a large message before it is
// completely full, and under load its size hovers just below the limit.
func (s streamInfo) isOutOfSpace(stream wire.Stream, maxPayload int64) bool {
	limit := s.Config.MaxBytes
	if stream == wire.Later || stream == wire.Waits {
		limit /= 2 // Senders refuse new messages once this stream is half full.
	} else if s.Config.Discard != "new" {
		return false // The stream evicts old messages instead.
	}
	return limit > 0 && limit-s.State.Bytes < max(limit/20, min(maxPayload, limit/4)) ||
		s.Config.MaxMsgs > 0 && s.State.Messages >= s.Config.MaxMsgs
}

// capacityFindings reports full streams and mailboxes. The mailbox of a dead node is part of that node's finding.
func capacityFindings(s *State) (out []Finding) {
	if len(s.FullStreams) > 0 {
		out = append(out, summarizeFullStreams(s.FullStreams))
	}
	for _, id := range slices.Sorted(maps.Keys(s.Nodes)) {
		if n := s.Nodes[id]; n.Mail >= mailboxLimit && !isDead(n) {
			out = append(out, Finding{
				Level: "warn", Code: "mailbox_full", Title: "The mailbox of " + id + " is full", Since: s.Time, Lasts: true,
				Detail: fmt.Sprintf("It holds %s, and rejects new ones beyond %s per kind.",
					formatCount(n.Mail, "message"), formatThousands(mailboxLimit)),
				Node: id,
			})
		}
	}
	return out
}

func summarizeFullStreams(full []FullStream) Finding {
	f := Finding{Level: "bad", Code: "stream_full", Since: full[0].Since, Lasts: true}
	var names, detail []string
	for _, s := range full {
		names = append(names, s.Name)
		if s.MaxBytes > 0 {
			detail = append(detail, fmt.Sprintf("%s uses %d %% of its size limit.", s.Name, 100*s.Bytes/s.MaxBytes))
		}
		if s.Blocking {
			detail = append(detail, "Messages that "+s.Name+" has rejected are waiting for their next attempt.")
		}
		if s.Since.Before(f.Since) {
			f.Since = s.Since
		}
	}
	f.Title = joinWithAnd(names) + " ran out of space"
	f.Detail = strings.Join(append(detail,
		"A full stream rejects new messages, and holds up the retries and delayed messages that need it."), " ")
	return f
}

// suggestCapacityFix returns the commands that find the backlog and enlarge the streams.
func suggestCapacityFix(full []FullStream) string {
	lines := []string{"# Drain the backlog or the dead letters, or raise the limit:", "catga work", "catga nodes"}
	for _, s := range full {
		if s.Bytes > s.MaxBytes/3 && s.MaxBytes > 0 { // Otherwise another limit was reached, such as a mailbox's.
			lines = append(lines, fmt.Sprintf("nats stream edit %s --max-bytes %d", s.Name, 2*s.MaxBytes))
		}
	}
	return strings.Join(lines, "\n")
}
