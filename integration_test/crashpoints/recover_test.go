//go:build long && linux && (amd64 || arm64)

package crashpoints

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
)

// recoverFrom starts the servers, checks that they have everything that was acknowledged, and repeats the interrupted step.
func (p *program) recoverFrom(ctx context.Context, crashed state) error {
	var acknowledged content
	if crashed.acknowledged > 0 {
		acknowledged = crashed.steps[crashed.acknowledged-1].want
	}
	interrupted := crashed.interrupted()

	if err := p.start(ctx); err != nil {
		return err
	}
	if err := p.awaitContent(ctx, acknowledged, interrupted.want); err != nil {
		return fmt.Errorf("after the start: %w", err)
	}
	if err := interrupted.run(p, ctx); err != nil {
		return fmt.Errorf("repeating the step: %w", err)
	}
	if p.running[0] == nil { // The step was the stop.
		return nil
	}

	// The remains of the first attempt must not spoil the files of the second. A cluster would hide that with its metadata.
	if p.Servers == 1 {
		if err := p.stop(ctx); err != nil {
			return err
		}
		if err := p.start(ctx); err != nil {
			return fmt.Errorf("restarting: %w", err)
		}
	}
	if err := p.awaitContent(ctx, interrupted.want); err != nil {
		return fmt.Errorf("after the repeated step: %w", err)
	}
	return nil
}

// awaitContent returns nil if the stream has one of the wanted contents. Only a cluster gets time for that.
func (p *program) awaitContent(ctx context.Context, want ...content) error {
	check := func(ctx context.Context) error {
		got, err := p.readContent(ctx)
		switch {
		case err != nil:
			return err
		case !slices.Contains(want, got):
			return fmt.Errorf("the stream has %+v, want one of %+v", got, want)
		case p.Servers > 1 && p.Transacts:
			return p.checkStoreReplica(ctx)
		case p.Servers > 1:
			return p.checkReplica(ctx, got)
		}
		return nil
	}
	if p.Servers == 1 {
		return check(ctx)
	}
	return retry(ctx, check)
}

func (p *program) readContent(ctx context.Context) (content, error) {
	if p.Transacts {
		return p.readStore(ctx)
	}
	if p.Sends {
		return p.readSent(ctx)
	}

	stream, err := p.js.Stream(ctx, "S")
	if err != nil {
		return content{}, ignoreNotFound(err)
	}

	info := stream.CachedInfo()
	got := content{maxBytes: info.Config.MaxBytes, lastSeq: info.State.LastSeq, consumers: info.State.Consumers}
	for seq := info.State.FirstSeq; info.State.Msgs > 0 && seq <= info.State.LastSeq; seq++ {
		m, err := stream.GetMsg(ctx, seq)
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			continue
		}
		if err != nil {
			return content{}, err
		}
		got.messages += string(m.Data)
	}
	return got, nil
}

// checkReplica compares the victim's own replica with the content that the leader has reported.
func (p *program) checkReplica(ctx context.Context, want content) error {
	got, count, err := p.readReplica(ctx, "S")
	if err != nil {
		return err
	}

	got.messages = want.messages
	if got != want || count != uint64(len(want.messages)) {
		return fmt.Errorf("the replica has %d messages and %+v, want %+v", count, got, want)
	}
	return nil
}

// readReplica describes the victim's replica of a stream, with a count in place of the messages.
func (p *program) readReplica(ctx context.Context, stream string) (got content, count uint64, err error) {
	query := fmt.Sprintf(`{"server_name": %q, "streams": true, "config": true}`, victim)
	reply, err := p.js.Conn().RequestWithContext(ctx, wire.PingReplicasSubject, []byte(query))
	if err != nil {
		return content{}, 0, err
	}
	var report struct{ Data server.AccountDetail }
	if err := json.Unmarshal(reply.Data, &report); err != nil {
		return content{}, 0, err
	}

	for _, replica := range report.Data.Streams {
		if replica.Name == stream {
			got = content{replica.Config.MaxBytes, "", replica.State.LastSeq, replica.State.Consumers}
			count = replica.State.Msgs
		}
	}
	return got, count, nil
}
