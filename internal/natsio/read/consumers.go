package read

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/replicas"
)

// Consumers returns all consumers of a stream, sorted by name. Unlike the listing of nats.go, which omits a consumer
// that does not respond, it returns an error.
func Consumers(ctx context.Context, nc *nats.Conn, stream string) (all []*jetstream.ConsumerInfo, err error) {
	if IsSingleServer(nc) {
		return listConsumers(ctx, nc, stream)
	}
	err = awaitAgreement(ctx, nc, func() error {
		info, err := readerOf(nc, stream).readInfo(ctx)
		if err != nil {
			return err
		}
		// The meta leader lists only the consumers that it has applied, and the stream's leader may be ahead of it.
		all, err = listConsumers(ctx, nc, stream)
		if err == nil && info.Config.Replicas > 1 && len(all) < info.State.Consumers {
			return fmt.Errorf("list the consumers of %s: %w", stream, errNotApplied)
		}
		return err
	})
	return all, err
}

func listConsumers(ctx context.Context, nc *nats.Conn, stream string) (all []*jetstream.ConsumerInfo, err error) {
	subject := "$JS.API.CONSUMER.LIST." + stream
	for {
		// Pages are sorted by name and overlap by one entry, so that a concurrent creation or deletion cannot hide
		// another consumer.
		request := fmt.Appendf(nil, `{"offset": %d}`, max(len(all)-1, 0))
		once, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		reply, err := nc.RequestWithContext(once, subject, request)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("list the consumers of %s: %w", stream, access.ExplainTimeout(nc, err, subject))
		}
		var page struct {
			Consumers []*jetstream.ConsumerInfo `json:"consumers"`
			Missing   []string                  `json:"missing"`
			Total     int                       `json:"total"`
			Error     *jetstream.APIError       `json:"error"`
		}
		switch err := json.Unmarshal(reply.Data, &page); {
		case err != nil:
			return nil, err
		case page.Error != nil:
			return nil, page.Error
		case len(page.Missing) > 0:
			return nil, fmt.Errorf("consumers of %s do not respond: %s", stream, strings.Join(page.Missing, ", "))
		}
		if len(all) > 0 {
			if len(page.Consumers) == 0 || page.Consumers[0].Name != all[len(all)-1].Name {
				return nil, errors.New("the consumers of " + stream + " changed while they were listed")
			}
			page.Consumers = page.Consumers[1:]
		}
		all = append(all, page.Consumers...)
		if len(page.Consumers) == 0 || len(all) >= page.Total {
			return all, nil
		}
	}
}

// Consumer returns the state of a consumer, waiting at most RequestTimeout for each reply. The state is confirmed, and so
// is the error that there is no such consumer.
func Consumer(ctx context.Context, js jetstream.JetStream, stream, name string) (info *jetstream.ConsumerInfo, err error) {
	r := readerOf(js.Conn(), stream)
	request := func() error {
		ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		defer cancel()
		subject := "$JS.API.CONSUMER.INFO." + stream + "." + name
		err := repeatIfLost(ctx, r.nc, subject, func(ctx context.Context) error {
			is, err := js.Consumer(ctx, stream, name)
			if err == nil {
				info = is.CachedInfo()
			}
			return err
		})
		return access.ExplainTimeout(r.nc, err, subject)
	}
	_, _, err = awaitLeader(allowIncumbent(ctx), r.nc, time.Now(), func() (replicas.Group, error) {
		if err := ConfirmMissing(ctx, r.nc, stream, func() error { return r.confirmMissingConsumer(ctx, request) }); err != nil {
			return replicas.Group{}, err
		}
		return replicas.OfConsumer(info), nil
	}, func() bool { return false })
	if err != nil {
		return nil, fmt.Errorf("look up consumer %s of %s: %w", name, stream, err)
	}
	return info, nil
}

// unappliedDelay is how long a server that has not yet started its replica of a consumer leaves the answer to the
// consumer's leader. It then reports "consumer not found". The meta leader's report has the same text, but no delay.
const unappliedDelay = 500 * time.Millisecond

// confirmMissingConsumer calls request, and returns its "consumer not found" only if that is confirmed.
func (r reader) confirmMissingConsumer(ctx context.Context, request func() error) error {
	asked := time.Now()
	err := request()
	if !errors.Is(err, jetstream.ErrConsumerNotFound) || IsSingleServer(r.nc) {
		return err
	}
	if time.Since(asked) >= unappliedDelay {
		err = awaitAgreement(ctx, r.nc, func() error { return r.rejectDelayedMiss(ctx, request) })
	}
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		return cmp.Or(r.confirmQuorum(ctx), err) // The quorum of the stream stands in, as in ConfirmCluster.
	}
	return err
}

// rejectDelayedMiss calls request, and tells a delayed "consumer not found" from a slow link by the time that a concurrent
// request takes.
func (r reader) rejectDelayedMiss(ctx context.Context, request func() error) error {
	var err error
	var answered time.Time
	var pending sync.WaitGroup
	pending.Go(func() {
		err = request()
		answered = time.Now()
	})
	controlErr := r.askMetaLeader(ctx)
	latest := time.Now().Add(unappliedDelay / 2)
	pending.Wait()
	switch {
	case !errors.Is(err, jetstream.ErrConsumerNotFound):
		return err
	case answered.After(latest):
		return errNotApplied
	}
	return cmp.Or(controlErr, err)
}
