package events

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
)

// paid is the event that the groups subscribe to.
type paid struct {
	Sent  int64 // Unix time in nanoseconds
	Order string
	Note  string
}

// Kind implements cluster.Message.
func (paid) Kind() string { return "order.paid" }

// viewed is an event that no group subscribes to.
type viewed paid

// Kind implements cluster.Message.
func (viewed) Kind() string { return "page.viewed" }

// side is one contender with its groups.
type side struct {
	name string
	// publish stores an event. If ordered is set, the contender orders the events of one order if it can.
	publish func(event cluster.Message, ordered bool) error
	// latencies receives one value per event and group.
	latencies chan time.Duration
	closers   []func()
}

// setup describes the groups of a side.
type setup struct {
	url                      string
	servers, groups, members int
}

func (s *side) record(e paid) { s.latencies <- time.Since(time.Unix(0, e.Sent)) }

func (s *side) recordJSON(data []byte) {
	var e paid
	_ = json.Unmarshal(data, &e) // The suite has encoded it.
	s.record(e)
}

func (s *side) close() {
	for _, f := range slices.Backward(s.closers) {
		f()
	}
}

func (s *side) dial(ctx context.Context, url string) (*nats.Conn, error) {
	nc, err := cluster.Dial(ctx, url)
	if err == nil {
		s.closers = append(s.closers, nc.Close)
	}
	return nc, err
}

// forEachMember calls join with a new connection for each member of each group.
func (s *side) forEachMember(ctx context.Context, u setup, join func(nc *nats.Conn, group string, member int) error) error {
	for i := range u.groups * u.members {
		nc, err := s.dial(ctx, u.url)
		if err == nil {
			err = join(nc, fmt.Sprint("g", i/u.members), i%u.members)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// createStream creates a stream that stores the subjects <name>.>.
func (s *side) createStream(ctx context.Context, u setup) (*nats.Conn, jetstream.JetStream, error) {
	nc, err := s.dial(ctx, u.url)
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(nc)
	if err == nil {
		_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: s.name, Subjects: []string{s.name + ".>"}, Replicas: u.servers})
	}
	return nc, js, err
}

func (s *side) startCatga(ctx context.Context, u setup) error {
	err := s.forEachMember(ctx, u, func(nc *nats.Conn, group string, member int) error {
		n, err := cluster.New(nc, cluster.Config{Cluster: "bench", Node: fmt.Sprint(group, "-", member)})
		if err != nil {
			return err
		}
		s.closers = append(s.closers, func() { _ = n.Close() })
		cluster.Subscribe(n, group, func(_ context.Context, m *cluster.Msg[paid]) error {
			s.record(m.Body)
			return nil
		})
		return n.Join(ctx)
	})
	if err != nil {
		return err
	}
	nc, err := s.dial(ctx, u.url)
	if err != nil {
		return err
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: "bench"})
	if err != nil {
		return err
	}
	s.closers = append(s.closers, func() { _ = n.Close() })
	s.publish = func(event cluster.Message, ordered bool) error {
		if e, ok := event.(paid); ok && ordered {
			return n.Publish(ctx, e, cluster.OrderingKey(e.Order))
		}
		return n.Publish(ctx, event)
	}
	return n.Observe(ctx)
}

func (s *side) startPlain(ctx context.Context, u setup) error {
	_, js, err := s.createStream(ctx, u)
	if err != nil {
		return err
	}
	s.publish = func(event cluster.Message, _ bool) error {
		data, err := json.Marshal(event)
		if err == nil {
			_, err = js.Publish(ctx, s.name+"."+event.Kind(), data, jetstream.WithMsgID(rand.Text()))
		}
		return err
	}
	return s.forEachMember(ctx, u, func(nc *nats.Conn, group string, _ int) error {
		js, err := jetstream.New(nc)
		if err != nil {
			return err
		}
		c, err := js.CreateConsumer(ctx, s.name, jetstream.ConsumerConfig{Durable: group, FilterSubject: s.name + "." + paid{}.Kind()})
		if err != nil {
			return err
		}
		consuming, err := c.Consume(func(m jetstream.Msg) {
			s.recordJSON(m.Data())
			_ = m.Ack()
		})
		if err == nil {
			s.closers = append(s.closers, consuming.Stop)
		}
		return err
	})
}

func (s *side) startWatermill(ctx context.Context, u setup) error {
	nc, _, err := s.createStream(ctx, u)
	if err != nil {
		return err
	}
	publisher, err := wmnats.NewPublisherWithNatsConn(nc, wmnats.PublisherPublishConfig{
		Marshaler: &wmnats.NATSMarshaler{}, SubjectCalculator: wmnats.DefaultSubjectCalculator,
		JetStream: wmnats.JetStreamConfig{TrackMsgId: true},
	}, nil)
	if err != nil {
		return err
	}
	s.publish = func(event cluster.Message, _ bool) error {
		data, err := json.Marshal(event)
		if err != nil {
			return err
		}
		return publisher.Publish(s.name+"."+event.Kind(), message.NewMessage(rand.Text(), data))
	}
	return s.forEachMember(ctx, u, func(nc *nats.Conn, group string, _ int) error {
		subscriber, err := wmnats.NewSubscriberWithNatsConn(nc, wmnats.SubscriberSubscriptionConfig{
			QueueGroupPrefix: group,
			JetStream: wmnats.JetStreamConfig{
				DurablePrefix: group, AckAsync: true, SubscribeOptions: []nats.SubOpt{nats.AckExplicit(), nats.ManualAck()},
			},
		}, nil)
		if err != nil {
			return err
		}
		messages, err := subscriber.Subscribe(ctx, s.name+"."+paid{}.Kind())
		if err != nil {
			return err
		}
		var receiving sync.WaitGroup
		receiving.Go(func() {
			for m := range messages {
				s.recordJSON(m.Payload)
				m.Ack()
			}
		})
		s.closers = append(s.closers, receiving.Wait, func() { _ = subscriber.Close() })
		return nil
	})
}
