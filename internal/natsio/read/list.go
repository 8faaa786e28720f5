package read

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/wire"
)

// Streams returns the confirmed state of the streams whose names match. Unlike the listing of nats.go, it fails if one of
// them does not respond or has no quorum, or if the server is cut off from the quorum of the cluster.
func Streams(ctx context.Context, nc *nats.Conn, c wire.Cluster, match func(name string) bool) ([]*jetstream.StreamInfo, error) {
	all, err := AccountStreams(ctx, nc, match)
	if err != nil {
		return nil, err
	}
	return all, ConfirmCluster(ctx, nc, c)
}

// AccountStreams is like Streams for a caller that belongs to no cluster. The leases of the streams confirm the list, so
// match must accept the members bucket of every cluster.
func AccountStreams(ctx context.Context, nc *nats.Conn, match func(name string) bool) ([]*jetstream.StreamInfo, error) {
	var all []*jetstream.StreamInfo
	for offset := 0; ; {
		var page struct {
			Streams      []*jetstream.StreamInfo
			Missing      []string
			Total, Limit int
		}
		if err := natsio.RequestAPI(ctx, nc, streamListSubject, fmt.Appendf(nil, `{"offset":%d}`, offset), &page); err != nil {
			return nil, access.ExplainTimeout(nc, err, streamListSubject)
		}
		for _, info := range page.Streams {
			if !hasRecentQuorum(replicas.OfStream(info)) {
				page.Missing = append(page.Missing, info.Config.Name)
			} else if match(info.Config.Name) {
				all = append(all, info)
			}
		}
		if i := slices.IndexFunc(page.Missing, match); i >= 0 {
			return nil, fmt.Errorf("stream %s: %w", page.Missing[i], ErrNoQuorum)
		}
		offset += page.Limit
		if page.Limit == 0 || offset >= page.Total {
			return all, nil
		}
	}
}

// IsStandalone reports whether the server of a stream runs JetStream without clustering. Such a server can still have a
// cluster name, and then describes the stream exactly like a clustered server with its only replica, except in a listing.
// The result is false if the NATS user may not list streams.
func IsStandalone(ctx context.Context, nc *nats.Conn, c jetstream.StreamConfig) (bool, error) {
	if len(c.Subjects) == 0 || !access.Allows(ctx, nc, streamListSubject) {
		return false, nil
	}

	var page struct {
		Streams []*jetstream.StreamInfo
		Missing []string // Only a cluster has these, and it may describe them without Cluster.
	}
	err := natsio.Retry(ctx, nc, func(ctx context.Context) error {
		err := natsio.RequestAPI(ctx, nc, streamListSubject, fmt.Appendf(nil, `{"subject":%q}`, c.Subjects[0]), &page)
		return access.ExplainTimeout(nc, err, streamListSubject)
	})
	if errors.Is(err, natsio.ErrDenied) {
		return false, nil
	}

	isUnclustered := func(info *jetstream.StreamInfo) bool { return info.Config.Name == c.Name && info.Cluster == nil }
	return len(page.Missing) == 0 && slices.ContainsFunc(page.Streams, isUnclustered), err
}
