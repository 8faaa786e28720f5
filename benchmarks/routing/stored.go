package routing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
)

// idPrefix makes the IDs of plain messages as long as those that Catga generates.
const idPrefix = "plain-message-"

// rawID counts the plain messages.
var rawID atomic.Int64

func rawMsg(kind string, body []byte) *nats.Msg {
	id := idPrefix + strconv.FormatInt(1e11+rawID.Add(1), 10)
	return &nats.Msg{Subject: rawSubject(kind), Data: body, Header: nats.Header{jetstream.MsgIDHeader: {id}}}
}

// syncSends returns a case in which one sender waits for each message to be stored.
func syncSends(name string) benchCase {
	return benchCase{
		name: name, unit: "msgs/s",
		sides: func(_ context.Context, g *ground) ([]side, error) {
			send := func(ctx context.Context) error {
				return g.node.Send(ctx, cluster.Any(), cluster.Raw{Name: kindSink, Data: g.body})
			}
			publish := func(ctx context.Context) error {
				_, err := g.js.PublishMsg(ctx, rawMsg(kindSink, g.body))
				return err
			}
			return g.purged(g.sampleOf(1, send, run.perSecond), g.sampleOf(1, publish, run.perSecond)), nil
		},
	}
}

// batchSize is the number of messages in a batch.
const batchSize = 1000

// batches returns a case in which one sender stores batches. The plain program publishes the same number of messages
// asynchronously.
func batches(name string) benchCase {
	return benchCase{
		name: name, unit: "msgs/s", synced: true, note: fmt.Sprintf("batches of %d", batchSize),
		sides: func(_ context.Context, g *ground) ([]side, error) {
			messages := func(r run) float64 { return batchSize * r.perSecond() }
			send := func(ctx context.Context) error { return g.sendBatch(ctx, kindSink, batchSize) }
			publish := func(ctx context.Context) error { return g.publishBatch(ctx, kindSink, batchSize) }
			return g.purged(g.sampleOf(1, send, messages), g.sampleOf(1, publish, messages)), nil
		},
	}
}

// purged returns the sides of a case that stores messages of kindSink, and purges those messages after each sample.
func (g *ground) purged(ourSample, rawSample func(context.Context) (float64, error)) []side {
	then := func(sample func(context.Context) (float64, error), stream, subject string) func(context.Context) (float64, error) {
		return func(ctx context.Context) (float64, error) {
			figure, err := sample(ctx)
			if err != nil {
				return 0, err
			}
			return figure, g.purge(ctx, stream, subject)
		}
	}
	return []side{
		{ours, then(ourSample, ourStream, ourSubject(kindSink))},
		{raw, then(rawSample, rawStream, rawSubject(kindSink))},
	}
}

// sendBatch stores n messages with Catga.
func (g *ground) sendBatch(ctx context.Context, kind string, n int) error {
	ms := make([]cluster.Message, n)
	for i := range ms {
		ms[i] = cluster.Raw{Name: kind, Data: g.body}
	}
	return g.node.SendBatch(ctx, cluster.Any(), ms)
}

// publishBatch stores n plain messages.
func (g *ground) publishBatch(ctx context.Context, kind string, n int) error {
	stored := make([]jetstream.PubAckFuture, n)
	for i := range stored {
		var err error
		if stored[i], err = g.js.PublishMsgAsync(rawMsg(kind, g.body), jetstream.WithStallWait(handleWait)); err != nil {
			return err
		}
	}
	late := time.After(handleWait)
	for i, s := range stored {
		select {
		case <-s.Ok():
		case err := <-s.Err():
			return fmt.Errorf("message %d of %d was not stored: %w", i+1, n, err)
		case <-ctx.Done():
			return ctx.Err()
		case <-late:
			return fmt.Errorf("%w: %d of %d were stored", errShort, i, n)
		}
	}
	return nil
}

const (
	// firstBacklog is the size of the first backlog. Later ones are sized by the measured rate, so that a sample takes
	// about as long as in the other cases.
	firstBacklog = 2_000
	// handleWait is the timeout for storing or draining a backlog.
	handleWait = time.Minute
	// rawHeartbeat limits a stall in Consume of nats.go to two heartbeats. Consume decides whether to send a pull
	// request only when a message arrives, and not while it is already sending one. If the last messages arrive in that
	// moment, it waits for a missed heartbeat, 30 s by default. The median discards such a sample.
	rawHeartbeat = 500 * time.Millisecond
)

// handles returns a case that drains a backlog: pull, handle and ack.
func handles(name, kind string) benchCase {
	return benchCase{
		name: name, unit: "msgs/s", note: fmt.Sprintf("%d at a time", placesOf(kind)),
		sides: func(_ context.Context, g *ground) ([]side, error) {
			work := func(side string, store func(ctx context.Context, kind string, n int) error) func(context.Context) (float64, error) {
				n := firstBacklog
				return func(ctx context.Context) (float64, error) {
					for left := n; left > 0; left -= batchSize {
						if err := store(ctx, kind, min(left, batchSize)); err != nil {
							return 0, err
						}
					}
					a, err := g.callee.do(ctx, order{Do: doHandle, Side: side, Kind: kind, N: n})
					if err != nil {
						return 0, err
					}
					figure := float64(n) / time.Duration(a.Nanos).Seconds()
					n = max(int(figure*g.sample.Seconds()), firstBacklog)
					return figure, nil
				}
			}
			return []side{{ours, work(ours, g.sendBatch)}, {raw, work(raw, g.publishBatch)}}, nil
		},
	}
}

// syncedHandles is like handles, on a server that syncs each write.
func syncedHandles(name, kind string) benchCase {
	c := handles(name, kind)
	c.synced = true
	return c
}

// worker is a node that handles one durable kind, which stays paused until there is a backlog. Each backlog gets a new
// worker, because a node still receives messages for a moment after it pauses a kind.
type worker struct {
	node *cluster.Node
	nc   *nats.Conn
	job  *jobCounter
	ends []func()
}

func (c *localCallee) startWorker(ctx context.Context, kind string) (err error) {
	w := &worker{job: newJobCounter()}
	c.workers[kind] = w
	c.joined++
	w.node, w.nc, err = join(ctx, c.dial, "worker-"+strconv.Itoa(c.joined), &w.ends, func(n *cluster.Node) {
		n.HandleRaw(kind, func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
			w.job.count()
			return cluster.Raw{}, nil
		}, cluster.Concurrency(placesOf(kind)))
		_ = n.Pause(kind) // It fails only if the node does not handle the kind.
	})
	return err
}

func (w *worker) close() {
	for _, end := range slices.Backward(w.ends) {
		end()
	}
}

// jobCounter counts handled messages.
type jobCounter struct {
	n, last atomic.Int64
	done    chan struct{} // closed when n reaches last
}

func newJobCounter() *jobCounter { return &jobCounter{done: make(chan struct{})} }

func (j *jobCounter) count() {
	if j.n.Add(1) == j.last.Load() {
		close(j.done)
	}
}

// handle drains o.N messages and returns the time until the server has received the last ack.
func (c *localCallee) handle(ctx context.Context, o order) (time.Duration, error) {
	if o.Side == ours {
		w := c.workers[o.Kind]
		w.job.last.Store(int64(o.N))
		start := time.Now()
		if err := w.node.Resume(o.Kind); err != nil {
			return 0, err
		}
		if err := w.job.await(ctx); err != nil {
			return 0, err
		}
		if err := w.nc.Flush(); err != nil {
			return 0, err
		}
		took := time.Since(start)
		if err := w.node.Leave(ctx); err != nil {
			return 0, err
		}
		w.close()
		return took, c.startWorker(ctx, o.Kind)
	}
	job := newJobCounter()
	job.last.Store(int64(o.N))
	consumer, err := c.js.Consumer(ctx, rawStream, consumerOf(o.Kind))
	if err != nil {
		return 0, err
	}
	start := time.Now()
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		_ = m.Ack() // Without the ack, the message is redelivered and distorts the next count.
		job.count()
	}, jetstream.PullMaxMessages(placesOf(o.Kind)), jetstream.PullHeartbeat(rawHeartbeat))
	if err != nil {
		return 0, err
	}
	defer func() {
		consuming.Stop()
		<-consuming.Closed()
		_ = c.nc.Flush() // Otherwise the server sends the next backlog to the old pull request.
	}()
	if err := job.await(ctx); err != nil {
		return 0, errors.Join(err, stateOf(ctx, consumer))
	}
	err = c.nc.Flush()
	return time.Since(start), err
}

// stateOf returns an error that describes the outstanding messages of a consumer.
func stateOf(ctx context.Context, c jetstream.Consumer) error {
	info, err := c.Info(ctx)
	if err != nil {
		return err
	}
	return fmt.Errorf("consumer %s: %d pending, %d without an ack, %d redelivered, %d pull requests, delivered up to %d, acked up to %d",
		info.Name, info.NumPending, info.NumAckPending, info.NumRedelivered, info.NumWaiting, info.Delivered.Stream, info.AckFloor.Stream)
}

func (j *jobCounter) await(ctx context.Context) error {
	select {
	case <-j.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(handleWait):
		return fmt.Errorf("%w: %d of %d messages", errShort, j.n.Load(), j.last.Load())
	}
}
