package routing

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
)

const (
	// castEvery is the number of messages between two progress reports of the receiver.
	castEvery = 512
	// castWindow limits the messages in flight, because NATS drops messages for a slow consumer.
	castWindow = 8 * castEvery
	// castWait is how long the sender waits for a report.
	castWait = 10 * time.Second
)

// castSides lists the implementations that casts compares.
var castSides = []string{ours, raw}

func castControl(side string) string { return "control.cast." + side }

// castCounter counts handled messages, and reports the count over a separate connection.
type castCounter struct {
	nc      *nats.Conn
	subject string
	n       atomic.Int64
}

func (c *castCounter) count() {
	if n := c.n.Add(1); n%castEvery == 0 {
		_ = c.nc.Publish(c.subject, strconv.AppendInt(nil, n, 10)) // If the report is lost, the sender times out.
	}
}

// casts returns a case in which one sender sends at-most-once messages, which the handler counts.
func casts(name string) benchCase {
	return benchCase{
		name: name, unit: "msgs/s", note: fmt.Sprintf("at most %d in flight", castWindow),
		sides: func(ctx context.Context, g *ground) ([]side, error) {
			control, err := g.conn(ctx)
			if err != nil {
				return nil, err
			}
			send := map[string]func() error{
				ours: func() error {
					return g.node.Send(ctx, cluster.Any(), cluster.Raw{Name: kindCast, Data: g.body}, cluster.AtMostOnce())
				},
				raw: func() error { return g.nc.Publish(rawCall(kindCast), g.body) },
			}
			var sides []side
			for _, name := range castSides {
				heard := make(chan *nats.Msg, 1024)
				sub, err := control.ChanSubscribe(castControl(name), heard)
				if err != nil {
					return nil, err
				}
				if err := control.Flush(); err != nil {
					return nil, err
				}
				g.ends = append(g.ends, func() { _ = sub.Unsubscribe() })
				s := &castSender{send: send[name], heard: heard}
				sides = append(sides, side{name, func(context.Context) (float64, error) { return s.run(g.sample) }})
			}
			return sides, nil
		},
	}
}

// castSender sends as fast as the receiver handles. The counts on both sides accumulate across samples.
type castSender struct {
	send          func() error
	heard         chan *nats.Msg
	sent, handled int64
}

func (s *castSender) run(d time.Duration) (float64, error) {
	start, from := time.Now(), s.sent
	for s.sent%castEvery != 0 || time.Since(start) < d {
		if s.sent-s.handled >= castWindow {
			if err := s.hear(); err != nil {
				return 0, err
			}
			continue
		}
		if err := s.send(); err != nil {
			return 0, err
		}
		s.sent++
	}
	for s.handled < s.sent {
		if err := s.hear(); err != nil {
			return 0, err
		}
	}
	return float64(s.sent-from) / time.Since(start).Seconds(), nil
}

// hear waits for the next report.
func (s *castSender) hear() error {
	select {
	case m := <-s.heard:
		n, err := strconv.ParseInt(string(m.Data), 10, 64)
		s.handled = max(s.handled, n)
		return err
	case <-time.After(castWait):
		return fmt.Errorf("%w: %d of %d messages", errShort, s.handled, s.sent)
	}
}
