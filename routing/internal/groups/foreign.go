package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
	"github.com/catga/catga-go/internal/storage"
	"github.com/catga/catga-go/routing/internal/handler"
)

// A foreign stream has no feed and may be a work queue, so it is read through a durable consumer that is named after the
// group. The consumer only supplies the messages in order and is told which are done. Retries and progress are managed
// as for any event, and a new dispatcher resets the consumer to its oldest unacknowledged message.

// foreignAckWait is long, because a redelivery tells the dispatcher nothing new.
const foreignAckWait = 24 * time.Hour

var errDeliveryGap = errors.New("deliveries of the consumer are missing: they were lost, or another program pulls from it")

// keyOf returns the ordering key of a message of a foreign stream. A panic of the user's function becomes an error.
func (s Subscription) keyOf(m read.Message) (key string, err error) {
	if s.OrderingKey == nil {
		return "", nil
	}
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("compute the ordering key: %w", &handler.PanicError{Value: v})
		}
	}()
	return s.OrderingKey(&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}), nil
}

// ensureConsumer returns the consumer of a subscription. If there is none, it creates one that starts at a sequence, or
// at the beginning for 0, with the former configuration unless that is nil.
func (g *Groups) ensureConsumer(
	ctx context.Context, s Subscription, former *jetstream.ConsumerConfig, from uint64,
) (*jetstream.ConsumerInfo, error) {
	info, err := read.Consumer(ctx, g.Store.JS, s.Stream, s.Group)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		info, err = g.createConsumer(ctx, s, *cmp.Or(former, &jetstream.ConsumerConfig{
			Durable: s.Group, FilterSubject: s.Pattern, AckWait: foreignAckWait, MaxAckPending: -1,
		}), from)
	}
	if err != nil {
		return nil, err
	}
	if c := info.Config; c.AckPolicy != jetstream.AckExplicitPolicy || c.DeliverSubject != "" || c.HeadersOnly {
		return nil, fmt.Errorf("%w: consumer %s of %s must be a pull consumer with explicit acks that delivers bodies: "+
			"delete it, or use another group name", natsio.ErrDiffers, s.Group, s.Stream)
	}
	if info.Config.MaxDeliver == 1 {
		return nil, fmt.Errorf("%w: consumer %s of %s has MaxDeliver 1, so it would drop unfinished messages while the group "+
			"is down: set MaxDeliver to -1, and limit the attempts with the option Retry", natsio.ErrDiffers, s.Group, s.Stream)
	}
	if info.Config.MaxDeliver > 1 {
		return g.removeMaxDeliver(ctx, s, info.Config)
	}
	return info, nil
}

// removeMaxDeliver lets a consumer deliver a message any number of times. The server counts a delivery whenever the ack
// deadline of a message passes, so it would give up on one that waits for a retry, or behind another of its key.
func (g *Groups) removeMaxDeliver(
	ctx context.Context, s Subscription, config jetstream.ConsumerConfig,
) (*jetstream.ConsumerInfo, error) {
	limit := config.MaxDeliver
	config.MaxDeliver = -1
	c, err := g.Store.JS.UpdateConsumer(ctx, s.Stream, config)
	if err != nil {
		err = access.ExplainTimeout(g.Store.NC, err, "$JS.API.CONSUMER.CREATE."+s.Stream)
		return nil, fmt.Errorf("set MaxDeliver of consumer %s of %s to -1, so that it drops no unfinished message: %w",
			s.Group, s.Stream, err)
	}
	g.Store.Log.Warn("removed MaxDeliver from the consumer of a foreign stream; the option Retry limits the attempts",
		"stream", s.Stream, "consumer", s.Group, "max_deliver", limit)
	return c.CachedInfo(), nil
}

func (g *Groups) createConsumer(
	ctx context.Context, s Subscription, config jetstream.ConsumerConfig, from uint64,
) (*jetstream.ConsumerInfo, error) {
	config.DeliverPolicy, config.OptStartSeq, config.OptStartTime = jetstream.DeliverAllPolicy, from, nil
	if from > 0 {
		config.DeliverPolicy = jetstream.DeliverByStartSequencePolicy
	}
	c, err := g.Store.JS.CreateConsumer(ctx, s.Stream, config)
	if natsio.Code(err) == natsio.CodeAckPending { // The account has a limit, which then is the default.
		config.MaxAckPending = 0
		c, err = g.Store.JS.CreateConsumer(ctx, s.Stream, config)
	}
	if errors.Is(err, jetstream.ErrConsumerExists) { // Another node was faster.
		info, err := read.Consumer(ctx, g.Store.JS, s.Stream, s.Group)
		if errors.Is(err, jetstream.ErrConsumerNotFound) && natsio.Backoff(ctx, natsio.RetryDelay) {
			return g.createConsumer(ctx, s, config, from) // A server is still starting its replica.
		}
		return info, err
	} else if err != nil {
		err = access.ExplainTimeout(g.Store.NC, provision.ExplainConsumer(err), "$JS.API.CONSUMER.CREATE."+s.Stream)
		return nil, fmt.Errorf("create consumer %s of %s: %w", s.Group, s.Stream, err)
	}
	return c.CachedInfo(), nil
}

// findForeignPosition returns the position of a subscription. For a new one, it creates a consumer or adopts an existing
// one. Otherwise a missing consumer is left to the dispatcher, which recreates it without skipping the backlog.
func (g *Groups) findForeignPosition(ctx context.Context, s Subscription, b groupstate.Bounds) (*groupstate.Position, error) {
	c, err := g.stored.Load(ctx, s.reader())
	if err != nil {
		return nil, err
	}
	if p := c.Positions[s.Kind()]; p != nil {
		return p, nil
	}
	from := b.Last + 1
	if s.FromBeginning || !b.Evicts { // Whatever is in a work queue still has to be done.
		from = 0
	}
	info, err := g.ensureConsumer(ctx, s, nil, from)
	if err != nil {
		return nil, err
	}
	at := info.AckFloor.Stream
	if info.NumAckPending == 0 {
		at = info.Delivered.Stream
	}
	p := groupstate.NewPosition(s.Pattern, max(at, b.Gone), b)
	p.Consumer = &info.Config
	return p, nil
}

// foreignSource pulls from the consumer of a foreign stream.
type foreignSource struct {
	Subscription
	js         jetstream.JetStream
	log        *slog.Logger
	inbox      *nats.Subscription
	deliveries chan *nats.Msg
	request    pullRequest

	maxAckPending int // of the consumer; negative if it has no limit

	// These fields belong to the read in flight.
	requested int    // how many deliveries the current request may still bring
	delivered uint64 // the consumer sequence of the last delivery
	pending   uint64 // the backlog behind it
	confirmed bool   // the end has been confirmed at least once

	acks map[uint64]string // the ack subjects of unfinished messages; it belongs to the event loop
}

type pullRequest struct {
	Batch    int           `json:"batch"`
	MaxBytes int           `json:"max_bytes"`
	Expires  time.Duration `json:"expires"`
}

// openForeign makes the consumer deliver again from the oldest unfinished message, counting its deliveries from 1.
func (d *dispatcher) openForeign(s Subscription, p *groupstate.Position) error {
	ctx, cancel := context.WithTimeout(d.ctx, 2*natsio.RequestTimeout)
	defer cancel()
	js, nc := d.Store.JS, d.Store.NC
	info, err := d.ensureConsumer(ctx, s, p.Consumer, 0)
	if err == nil && p.Rewound && d.bounds.Evicts { // A consumer cannot be reset to before its start.
		if err = js.DeleteConsumer(ctx, s.Stream, s.Group); err == nil {
			first, _ := p.Span()
			info, err = d.createConsumer(ctx, s, info.Config, first)
		}
	}
	if err != nil {
		return err
	}
	if _, err := js.ResetConsumer(ctx, s.Stream, s.Group); err != nil {
		return fmt.Errorf("reset consumer %s of %s: %w", s.Group, s.Stream,
			access.ExplainTimeout(nc, err, "$JS.API.CONSUMER.RESET."+s.Stream))
	}
	c, maxBytes := info.Config, max(pageBytes, 2*int(nc.MaxPayload()))
	p.Consumer = &c
	f := &foreignSource{
		Subscription: s, js: js, log: d.Store.Log, deliveries: make(chan *nats.Msg, 2*pageSize), acks: map[uint64]string{},
		maxAckPending: c.MaxAckPending,
		request: pullRequest{
			Batch:    min(pageSize, cmp.Or(c.MaxRequestBatch, pageSize)),
			MaxBytes: min(maxBytes, cmp.Or(c.MaxRequestMaxBytes, maxBytes)),
			Expires:  min(pollInterval, cmp.Or(c.MaxRequestExpires, pollInterval)),
		},
	}
	if f.inbox, err = nc.ChanSubscribe(nc.NewInbox(), f.deliveries); err == nil {
		d.foreign = f
	}
	return err
}

// readPage waits for deliveries and returns those that have arrived. When a request expires, the page is empty.
func (f *foreignSource) readPage(ctx context.Context) (p page, err error) {
	if !f.confirmed && f.pending == 0 { // A takeover should not have to wait for a request to expire.
		if p, err = f.confirmEnd(ctx); p.end || err != nil {
			return p, err
		}
	}
	if f.requested == 0 {
		subject := "$JS.API.CONSUMER.MSG.NEXT." + f.Stream + "." + f.Group
		if err := f.js.Conn().PublishRequest(subject, f.inbox.Subject, encodeJSON(f.request)); err != nil {
			return p, err
		}
		f.requested = f.request.Batch
	}
	timeout := time.NewTimer(f.request.Expires + time.Second)
	defer timeout.Stop()
	for len(p.events) == 0 || len(f.deliveries) > 0 {
		var m *nats.Msg
		select {
		case m = <-f.deliveries:
		case <-timeout.C:
		case <-ctx.Done():
			return p, ctx.Err()
		}
		if m == nil || m.Reply == "" { // The request is over.
			if f.requested = 0; len(p.events) > 0 {
				break
			}
			if m != nil && m.Header.Get("Status") != "408" && !natsio.Sleep(ctx, retryDelay/10) { // It was cut short.
				return p, ctx.Err()
			}
			storage.ReplaceFrozenLeader(ctx, f.js, f.log, f.Stream, f.Group)
			return f.confirmEnd(ctx)
		}
		meta, err := m.Metadata()
		if err != nil || meta.Sequence.Consumer != f.delivered+1 {
			return p, errDeliveryGap
		}
		f.delivered, f.pending, f.requested = f.delivered+1, meta.NumPending, max(f.requested-1, 0)
		p.replies, p.more = append(p.replies, m.Reply), meta.NumPending > 0
		p.events = append(p.events, read.Message{
			Subject: m.Subject, Seq: meta.Sequence.Stream, Time: meta.Timestamp, Header: m.Header, Data: m.Data,
		})
	}
	return p, nil
}

// confirmEnd asks the consumer whether it has delivered everything, and whether all of that has arrived.
func (f *foreignSource) confirmEnd(ctx context.Context) (p page, err error) {
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	info, err := read.Consumer(ctx, f.js, f.Stream, f.Group)
	if err != nil {
		return p, err
	}
	if f.requested == 0 && len(f.deliveries) == 0 && info.Delivered.Consumer != f.delivered {
		return p, errDeliveryGap
	}
	p.end = info.NumPending == 0 && info.Delivered.Consumer == f.delivered
	f.confirmed = f.confirmed || p.end
	return p, nil
}

// forgetRemoved drops the ack subjects of messages that the stream has removed.
func (f *foreignSource) forgetRemoved(gone uint64) {
	maps.DeleteFunc(f.acks, func(seq uint64, _ string) bool { return seq <= gone })
}

// isLarge reports whether a worker behind a leaf node can read an event only with a direct get, which a foreign stream
// need not allow.
func (d *dispatcher) isLarge(e entry) bool {
	return e.size > maxCachedEvent && !read.FitsLeaderReply(d.Store.NC, e.size)
}

// isBlocked reports whether the consumer delivers nothing more until a message is acknowledged.
func (f *foreignSource) isBlocked() bool {
	return f.maxAckPending > 0 && len(f.acks) >= f.maxAckPending
}

// addDelivery queues a message of a foreign stream, or acknowledges it if it is done.
func (d *dispatcher) addDelivery(m read.Message, reply string) {
	_, unfinished := d.foreign.acks[m.Seq]
	d.foreign.acks[m.Seq] = reply
	// The cursor passes messages that the consumer has not seen yet if the consumer's server lags behind the stream.
	isUnseen := !unfinished && m.Time.UnixNano() > d.subs[0].newest
	if m.Seq > d.cursor || isUnseen {
		unfinished = d.addEvent(m)
	}
	if !unfinished {
		d.acknowledge(m.Seq)
	}
}

// acknowledge tells the consumer of a foreign stream that a message is done. If that is lost, the message is delivered
// again, and is recognized as done.
func (d *dispatcher) acknowledge(seq uint64) {
	if d.foreign == nil {
		return
	}
	if reply, ok := d.foreign.acks[seq]; ok {
		delete(d.foreign.acks, seq)
		_ = d.Store.NC.Publish(reply, nil)
	}
}
