package jobs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// jobStream is the JetStream stream and consumer that hold the jobs.
type jobStream struct {
	js               jetstream.JetStream
	stream, consumer string
}

func (s jobStream) empty(ctx context.Context) (bool, error) {
	c, err := s.js.Consumer(ctx, s.stream, s.consumer)
	if err != nil {
		return false, err
	}
	info := c.CachedInfo()
	return info.NumPending == 0 && info.NumAckPending == 0, nil
}

func (s jobStream) clear(ctx context.Context) error {
	stream, err := s.js.Stream(ctx, s.stream)
	if err != nil {
		return err
	}
	return stream.Purge(ctx)
}

// plain is a work queue that uses only nats.go.
type plain struct {
	jobStream
	url, subject string
	nc           *nats.Conn
}

const (
	plainStream = "JOBS"
	keptStream  = "KEPT"
	// plainHeartbeat recovers from a stall in Consume of nats.go, which can fail to send its next pull request.
	plainHeartbeat = 500 * time.Millisecond
	// storedWithin is the timeout for storing a batch.
	storedWithin = time.Minute
)

// openJetStream opens a stream with work-queue retention. The tuned stream keeps its messages instead, because a synced
// server syncs each deletion.
func openJetStream(tuned bool) func(context.Context, endpoint) (queue, error) {
	return func(ctx context.Context, at endpoint) (queue, error) {
		cfg := jetstream.StreamConfig{Name: plainStream, Subjects: []string{"jobs.invoice"}, Retention: jetstream.WorkQueuePolicy}
		if tuned {
			cfg = jetstream.StreamConfig{Name: keptStream, Subjects: []string{"kept.invoice"}}
		}
		if at.Replicated {
			cfg.Replicas = 3
		}
		nc, err := nats.Connect(at.URL)
		if err != nil {
			return nil, err
		}
		p := &plain{url: at.URL, subject: cfg.Subjects[0], nc: nc, stream: cfg.Name, consumer: "workers"}
		if p.js, err = jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(1000)); err != nil {
			return nil, err
		}
		s, err := p.js.CreateOrUpdateStream(ctx, cfg)
		if err != nil {
			return nil, err
		}
		_, err = s.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: p.consumer, AckPolicy: jetstream.AckExplicitPolicy})
		return p, err
	}
}

func (p *plain) send(ctx context.Context, j Job) error {
	data, err := json.Marshal(j)
	if err != nil {
		return err
	}
	_, err = p.js.Publish(ctx, p.subject, data, jetstream.WithMsgID(rand.Text()))
	return err
}

func (p *plain) sendBatch(ctx context.Context, all []Job) error {
	stored := make([]jetstream.PubAckFuture, len(all))
	for i, j := range all {
		data, err := json.Marshal(j)
		if err != nil {
			return err
		}
		stored[i], err = p.js.PublishAsync(p.subject, data, jetstream.WithMsgID(rand.Text()), jetstream.WithStallWait(storedWithin))
		if err != nil {
			return err
		}
	}
	late := time.After(storedWithin)
	for i, s := range stored {
		select {
		case <-s.Ok():
		case err := <-s.Err():
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-late:
			return fmt.Errorf("only %d of %d jobs were stored after %v", i, len(all), storedWithin)
		}
	}
	return nil
}

func (p *plain) work(ctx context.Context, handle func(Job)) (func() error, error) {
	nc, err := nats.Connect(p.url)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, err
	}
	c, err := js.Consumer(ctx, p.stream, p.consumer)
	if err != nil {
		return nil, err
	}
	consuming, err := c.Consume(func(m jetstream.Msg) {
		var j Job
		if json.Unmarshal(m.Data(), &j) == nil {
			handle(j)
		}
		_ = m.Ack() // Without the ack, the job is redelivered, and the benchmark waits for that.
	}, jetstream.PullHeartbeat(plainHeartbeat))
	return func() error {
		defer nc.Close()
		consuming.Drain()
		<-consuming.Closed()
		return nc.Flush()
	}, err
}

func (p *plain) close() { p.nc.Close() }
