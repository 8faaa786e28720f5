package kvregistry

import (
	"context"

	"github.com/catga/catga-go/internal/link/registrylink"
	"github.com/catga/catga-go/kvregistry/internal/schema"
)

// This file tells package routing which nodes are absent, so that it can delete their consumers.

func (r internals) ListRecords(ctx context.Context) (map[string]registrylink.Record, error) {
	changes, err := r.store.Read(ctx, 1)
	if err != nil {
		return nil, err
	}

	records := make(map[string]registrylink.Record, len(changes))
	for _, c := range changes {
		records[c.ID] = describeRecord(c, schema.Heartbeat{})
	}
	return records, nil
}

func (r internals) ReadRecord(ctx context.Context, node string) (registrylink.Record, error) {
	c, h, err := r.store.GetCurrent(ctx, node)
	return describeRecord(c, h), err
}

func describeRecord(c schema.Change, h schema.Heartbeat) registrylink.Record {
	m, ok := c.Member()
	isUnreadable := !ok && len(c.Data) > 0
	// A new incarnation writes its first heartbeat before its record.
	isJoining := h.Token != "" && h.Token != m.Token
	standing := m.DescribeStanding()
	if isUnreadable || isJoining || m.IsRegistered() || standing.IsInDoubt() {
		record := registrylink.Record{IsPresent: true, IsInDoubt: standing.IsInDoubt()}
		if m.IsRegistered() {
			record.Token = m.Token
		}
		return record
	}

	return registrylink.Record{
		IsAnonymous: m.Anonymous, HasExited: standing.HasExited, Ended: timeFromMillis(max(m.Seen, m.Marked)),
	}
}
