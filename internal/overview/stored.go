package overview

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

const maxConcurrentLookups = 16

// consumer is a JetStream consumer that may have a backlog.
type consumer struct {
	stream, name string
	subject      string // Its filter subject.
	stored       int    // The messages stored for it, including some that are already handled.
	begun        bool   // All its messages were delivered, and no node is pulling: they are all busy or gone.
	waits        func(Waiting)
}

// readBacklogs reads the backlogs from the server. The streams' subjects only tell which consumers to ask, because a stream
// also holds recently handled messages.
func readBacklogs(ctx context.Context, nc *nats.Conn, cluster string) (Stored, error) {
	s := Stored{Work: map[string]Waiting{}, Begun: map[string]bool{}, Mail: map[string]int{}, Dead: map[string]int{}}
	js, err := jetstream.New(nc)
	if err != nil {
		return s, err
	}
	names, all := wire.Cluster(cluster), map[string]*consumer{}
	for l := range wire.Layout() {
		if !l.Backlog {
			continue
		}
		stream := names.Stream(l.Stream)
		i, err := streams.Info(ctx, js, stream, ">")
		if err != nil {
			return s, fmt.Errorf("list what is stored in %s: %w", stream, err)
		}
		if l.Stream == wire.Work { // It is the first of these streams, and records the scheme for all of them.
			if s.naming, err = wire.ParseNaming(i.Config.Metadata); err != nil {
				return s, err
			}
		}
		for subject, n := range i.State.Subjects {
			what, rest := names.ParseSubject(subject)
			c := &consumer{stream: stream, subject: subject}
			switch what {
			case wire.DeadLetter:
				s.Dead[rest] = int(n)
				continue
			case wire.WorkQueue:
				c.name, c.waits = s.naming.WorkConsumer(rest), func(w Waiting) { s.Work[rest] = w }
			default:
				node, _, _ := strings.Cut(rest, ".")
				c.name, c.waits, c.subject = s.naming.NodeConsumer(node), func(w Waiting) { s.Mail[node] = w.Messages }, names.Subject(wire.Mailbox, node+".>")
			}
			if all[c.name] == nil {
				all[c.name] = c
			}
			all[c.name].stored += int(n)
		}
	}
	var mu sync.Mutex
	for some := range slices.Chunk(slices.Collect(maps.Values(all)), maxConcurrentLookups) {
		var asking sync.WaitGroup
		for _, c := range some {
			asking.Go(func() {
				w, failed := c.readBacklog(ctx, js)
				mu.Lock()
				defer mu.Unlock()
				if err = errors.Join(err, failed); w.Messages > 0 {
					c.waits(w)
					s.Begun[c.name] = c.begun
				}
			})
		}
		asking.Wait()
	}
	return s, err
}

// readBacklog returns the consumer's backlog.
func (c *consumer) readBacklog(ctx context.Context, js jetstream.JetStream) (w Waiting, err error) {
	next := uint64(1)
	is, err := streams.Consumer(ctx, js, c.stream, c.name)
	switch {
	case errors.Is(err, jetstream.ErrConsumerNotFound): // No node has ever handled these messages.
		w.Messages = c.stored
	case err != nil:
		return w, err
	default:
		next, w.Messages = is.Delivered.Stream+1, int(is.NumPending)
		if c.begun = w.Messages+is.NumWaiting == 0; c.begun {
			next, w.Messages = is.AckFloor.Stream+1, is.NumAckPending
		}
	}
	if w.Messages == 0 {
		return w, nil
	}
	first, ok, err := streams.Get(ctx, js.Conn(), c.stream, streams.Query{Seq: next, NextBySubj: c.subject})
	if err == nil && ok {
		w.Oldest = first.Time
	}
	return w, err
}
