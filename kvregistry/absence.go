package kvregistry

import (
	"context"
	"time"

	"github.com/catga/catga-go/kvregistry/internal/schema"
)

// Record says whether a node is absent, and since when, so that package routing can delete its consumers. Unlike a
// [View], it does not lag, and can be read before Join. The zero value describes a node that the cluster has forgotten.
type Record struct {
	// IsPresent means that a process with the ID may be a member. ReadRecord also sets it for a process that is joining.
	IsPresent bool
	// Token identifies the incarnation that is a member, or is empty if the record names none.
	Token string
	// IsInDoubt means that the process does not respond, so it may be declared dead soon.
	IsInDoubt   bool
	IsAnonymous bool
	// HasExited means that the latest incarnation was declared dead with proof of its exit.
	HasExited bool
	// Ended is when the latest incarnation left or was declared dead, rounded down to milliseconds.
	Ended time.Time
}

// ListRecords returns the recent records by node ID.
func (r *Registry) ListRecords(ctx context.Context) (map[string]Record, error) {
	changes, err := r.store.Read(ctx, 1)
	if err != nil {
		return nil, err
	}

	records := make(map[string]Record, len(changes))
	for _, c := range changes {
		records[c.ID] = describeRecord(c, schema.Heartbeat{})
	}
	return records, nil
}

// ReadRecord returns the current record of a node. It reflects every write that was acknowledged before the call.
func (r *Registry) ReadRecord(ctx context.Context, node string) (Record, error) {
	c, h, err := r.store.GetCurrent(ctx, node)
	return describeRecord(c, h), err
}

func describeRecord(c schema.Change, h schema.Heartbeat) Record {
	m, ok := c.Member()
	isUnreadable := !ok && len(c.Data) > 0
	// A new incarnation writes its first heartbeat before its record.
	isJoining := h.Token != "" && h.Token != m.Token
	member := newMember(&m.Record, c.Revision)
	if isUnreadable || isJoining || m.IsRegistered() || member.IsInDoubt() {
		record := Record{IsPresent: true, IsInDoubt: member.IsInDoubt()}
		if m.IsRegistered() {
			record.Token = m.Token
		}
		return record
	}

	return Record{
		IsAnonymous: m.Anonymous, HasExited: member.HasExited, Ended: timeFromMillis(max(m.Seen, m.Marked)),
	}
}
