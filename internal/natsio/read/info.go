package read

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/access"
)

// Info is like CurrentInfo, and includes the subjects that match a filter.
func Info(ctx context.Context, js jetstream.JetStream, stream, filter string) (*jetstream.StreamInfo, error) {
	return CurrentInfo(ctx, js, stream, jetstream.WithSubjectFilter(filter))
}

// CurrentInfo returns the configuration and state of a stream. They are confirmed, and so is the error that a stream of a
// cluster does not exist: without a quorum, CurrentInfo fails.
func CurrentInfo(
	ctx context.Context, js jetstream.JetStream, stream string, opts ...jetstream.StreamInfoOpt,
) (*jetstream.StreamInfo, error) {
	return readerOf(js.Conn(), stream).confirmInfo(ctx, js, opts)
}

// PeekInfo returns the configuration and state of a stream as any replica knows them, in a single request.
func PeekInfo(ctx context.Context, js jetstream.JetStream, stream string) (*jetstream.StreamInfo, error) {
	return requestInfo(ctx, js, stream, nil)
}

func (r reader) confirmInfo(
	ctx context.Context, js jetstream.JetStream, opts []jetstream.StreamInfoOpt,
) (info *jetstream.StreamInfo, err error) {
	server := r.nc.ConnectedServerId()
	until, err := awaitLease(ctx, r.nc, func() (_ *jetstream.ClusterInfo, err error) {
		if info, err = requestInfo(ctx, js, r.stream, opts); err != nil {
			return nil, err
		}
		return info.Cluster, nil
	})
	if err != nil {
		return nil, r.confirmMissingStream(ctx, err)
	}
	r.updateFacts(func(o *streamFacts) { o.leaseUntil, o.leaseServer = until, server })
	return info, nil
}

func requestInfo(
	ctx context.Context, js jetstream.JetStream, stream string, opts []jetstream.StreamInfoOpt,
) (info *jetstream.StreamInfo, err error) {
	s, err := js.Stream(ctx, stream)
	switch {
	case err != nil:
	case len(opts) == 0:
		info = s.CachedInfo()
	default:
		info, err = s.Info(ctx, opts...)
	}
	return info, access.ExplainTimeout(js.Conn(), err, "$JS.API.STREAM.INFO."+stream)
}

func (r reader) readInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	js, err := jetstream.New(r.nc)
	if err != nil {
		return nil, err
	}
	return r.confirmInfo(ctx, js, nil)
}

func (r reader) peekInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	js, err := jetstream.New(r.nc)
	if err != nil {
		return nil, err
	}
	return PeekInfo(ctx, js, r.stream)
}
