package jobs

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/routing"
)

// prepareSend is the first half of Node.Send: it validates and encodes a message for one node. The record of the job is
// stored before the second half, Router.SendPrepared. Unless it fails, the caller must call end with the result of that.
func (s *store) prepareSend(
	ctx context.Context, to cluster.Target, m cluster.Message, opts []cluster.SendOption,
) (_ context.Context, _ jobrecord.Message, end func(error), _ error) {
	raw, err := s.router.Encode(m)
	if err != nil {
		return ctx, jobrecord.Message{}, nil, fmt.Errorf("send: %w", err)
	}

	ctx, end = core.Of(s.node).BeginSend(ctx, "send", raw.Name)
	prepared, err := s.router.PrepareSend(ctx, to, raw, routing.BuildSendOptions(opts))
	if err != nil {
		end(err)
	}
	return ctx, prepared, end, err
}

// parseID returns the ID among options that may set nothing else, and whether a duplicate counts as success.
func parseID(opts []cluster.SendOption) (id string, unique bool, err error) {
	o := routing.BuildSendOptions(opts)
	if !reflect.DeepEqual(o, routing.SendOptions{ID: o.ID, Unique: o.Unique}) {
		err = errors.New("the only options are ID and Unique")
	}
	return o.ID, o.Unique, err
}
