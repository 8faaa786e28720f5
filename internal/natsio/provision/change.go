package provision

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// replicaRefusalType is the type of the reply to an update that was committed, but has failed on a replica.
const replicaRefusalType = "io.nats.jetstream.api.v1.stream_create_response"

// ErrUnchanged is what [Change.Edit] returns if the stream needs no change.
var ErrUnchanged = errors.New("the stream needs no change")

var errOutdated = errors.New("somebody else has changed the stream")

// Change is the only way in which a node edits a stream. It works around two properties of NATS:
//
//   - An update is not atomic. Each replica applies it or not, and the client gets only the first reply. The servers are
//     therefore asked first, as preflight.go describes. If that proves nothing, audit.go listens for a refusal.
//   - An update is unconditional, and replaces the whole configuration. An outdated one restores an old size, and NATS then
//     discards the messages that exceed it. Every attempt therefore follows a read that finds the stream unchanged.
type Change struct {
	// Cluster names the probe.
	Cluster wire.Cluster
	// Edit modifies want, which begins as a copy of have.Config. It runs again if somebody else changes the stream.
	Edit func(have *jetstream.StreamInfo, want *jetstream.StreamConfig) error
	// Force applies the change although a replica may refuse it.
	Force bool

	// spare makes the change fail unless the servers are known to have this much storage left afterwards.
	spare int64
}

// Apply changes the stream that have describes, and returns its new state. The error wraps [outcome.ErrWouldDiscard] if
// Force would overrule it.
func (c Change) Apply(ctx context.Context, js jetstream.JetStream, have *jetstream.StreamInfo) (*jetstream.StreamInfo, error) {
	for {
		want := have.Config
		want.Metadata = map[string]string{}
		maps.Copy(want.Metadata, have.Config.Metadata)

		if err := c.Edit(have, &want); err != nil {
			return have, outcome.Ignore(err, ErrUnchanged)
		}

		isProven, err := c.checkServers(ctx, js, have, want)
		isOverruled := c.Force && errors.Is(err, outcome.ErrWouldDiscard)
		if err != nil && !isOverruled {
			return nil, err
		}

		awaitsRefusal := !isProven && !c.Force && access.AllowsSubscription(ctx, js.Conn(), auditSubject)
		if c.spare > 0 && !isProven && !awaitsRefusal {
			return nil, fmt.Errorf("%w: NATS has too many servers to check their storage in advance, and reports a refusal only on %s",
				natsio.ErrDenied, auditSubject)
		}

		have, err = replaceConfig(ctx, js, have.Config, want, awaitsRefusal)
		if !errors.Is(err, errOutdated) {
			return have, err
		}
	}
}

// replaceConfig changes a stream from old to want. If it no longer has old, the result is its state and errOutdated. If a
// replica refuses the change, replaceConfig restores the others. Only with awaitsRefusal does it notice a refusal that follows
// the leader's reply.
func replaceConfig(
	ctx context.Context, js jetstream.JetStream, old, want jetstream.StreamConfig, awaitsRefusal bool,
) (*jetstream.StreamInfo, error) {
	var reply updateReply
	var changed *jetstream.StreamInfo
	err := retrySlowRequest(ctx, js, func(ctx context.Context) error {
		now, err := read.CurrentInfo(ctx, js, old.Name)
		if err != nil {
			return err
		}
		if !reflect.DeepEqual(now.Config, old) {
			changed = now
			return nil
		}

		if awaitsRefusal {
			reply, err = requestAuditedUpdate(ctx, js, want)
		} else {
			reply, err = requestUpdate(ctx, js, want)
		}
		if cannotReserve(err) { // A lack of space looks like an outage, but retrying cannot help.
			return nil
		}
		return err
	})

	switch {
	case err != nil:
		return nil, err
	case changed != nil:
		return changed, errOutdated
	case reply.Error == nil:
		return reply.StreamInfo, nil
	}

	refusal := explainNoSpace(reply.Error, want)
	if reply.Type != replicaRefusalType {
		return nil, refusal
	}
	if err := restoreConfig(ctx, js, old, revisionOf(want)); err != nil {
		return nil, fmt.Errorf("%w; its replicas now differ, so set a size that fits every server: %w", refusal, err)
	}
	return nil, refusal
}

// restoreConfig undoes an update that only some replicas have applied, even if the caller has given up. It leaves the stream
// alone if an operator has replaced the revision of that update.
func restoreConfig(ctx context.Context, js jetstream.JetStream, old jetstream.StreamConfig, revision int64) error {
	return retrySlowRequest(context.WithoutCancel(ctx), js, func(ctx context.Context) error {
		now, err := read.CurrentInfo(ctx, js, old.Name)
		if err != nil || revisionOf(now.Config) > revision {
			return err
		}
		if old.MaxBytes > 0 && int64(now.State.Bytes) > old.MaxBytes { // NATS would discard what was stored meanwhile.
			old.MaxBytes = neededBytes(now)
		}

		_, err = requestUpdate(ctx, js, old)
		return err
	})
}

// retrySlowRequest repeats a request that creates or changes a stream. Busy servers can need longer than
// [natsio.RequestTimeout] for each of those, so the timeout grows.
func retrySlowRequest(ctx context.Context, js jetstream.JetStream, request func(context.Context) error) error {
	return natsio.Retry(ctx, js.Conn(), request, natsio.LargeReply())
}

// updateReply is the reply to an update. nats.go drops its type.
type updateReply struct {
	*jetstream.StreamInfo
	Type  string              `json:"type"`
	Error *jetstream.APIError `json:"error"`
}

// requestUpdate makes one attempt to update a stream.
func requestUpdate(ctx context.Context, js jetstream.JetStream, c jetstream.StreamConfig) (reply updateReply, err error) {
	request, err := json.Marshal(c)
	if err != nil {
		return reply, err
	}

	subject := "$JS.API.STREAM.UPDATE." + c.Name
	m, err := js.Conn().RequestWithContext(ctx, subject, request)
	if err != nil {
		return reply, access.ExplainTimeout(js.Conn(), err, subject)
	}

	if err := json.Unmarshal(m.Data, &reply); err != nil || reply.Error == nil {
		return reply, err
	}
	return reply, reply.Error
}
