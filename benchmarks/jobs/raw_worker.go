package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// rawGroups is how many groups of jobs are in progress, so that the round trips of one overlap with those of the others.
	rawGroups = 3
	// rawGatherTime is how long a group waits for more messages.
	rawGatherTime = 10 * time.Millisecond
)

func (q *rawQueue) work(ctx context.Context, handle func(Job)) (func() error, error) {
	c, err := q.js.Consumer(ctx, rawMessages, rawConsumer)
	if err != nil {
		return nil, err
	}
	arrived := make(chan jetstream.Msg, (rawGroups+1)*rawGroupSize)
	consuming, err := c.Consume(func(m jetstream.Msg) { arrived <- m },
		jetstream.PullMaxMessages(cap(arrived)), jetstream.PullHeartbeat(plainHeartbeat))
	if err != nil {
		return nil, err
	}

	var (
		workers   sync.WaitGroup
		gathering sync.Mutex // Workers that gather at the same time would each get a part of a group.
		errs      [rawGroups]error
	)
	for i := range rawGroups {
		workers.Go(func() {
			for errs[i] == nil {
				gathering.Lock()
				group := gatherGroup(arrived)
				gathering.Unlock()
				if len(group) == 0 {
					return
				}
				errs[i] = q.runGroup(group, handle)
			}
		})
	}

	return func() error {
		consuming.Stop()
		<-consuming.Closed()
		close(arrived)
		workers.Wait()
		return errors.Join(errs[:]...)
	}, nil
}

// gatherGroup returns the next messages, or none if the channel is closed.
func gatherGroup(arrived <-chan jetstream.Msg) (group []jetstream.Msg) {
	var late <-chan time.Time
	for len(group) < rawGroupSize {
		select {
		case m, ok := <-arrived:
			if !ok {
				return group
			}
			if late == nil {
				late = time.After(rawGatherTime)
			}
			group = append(group, m)
		case <-late:
			return group
		}
	}
	return group
}

// runGroup reads the records of jobs, runs them, stores their outcomes and acknowledges their messages.
func (q *rawQueue) runGroup(group []jetstream.Msg, handle func(Job)) error {
	subjects := make([]string, len(group))
	for i, m := range group {
		subjects[i] = rawRecords + "." + m.Headers().Get(headerRawID)
	}
	// The leader's last sequence would reveal an answer of a replica that is behind.
	if _, err := q.request(&nats.Msg{Subject: "$JS.API.STREAM.INFO." + rawRecords}); err != nil {
		return err
	}
	if _, err := q.readDirect(rawRecords, map[string]any{"multi_last": subjects, "batch": len(subjects)}); err != nil {
		return err
	}

	outcomes := make([]*nats.Msg, len(group))
	for i, m := range group {
		var j Job
		if err := json.Unmarshal(m.Data(), &j); err != nil {
			return err
		}
		handle(j)
		outcomes[i] = newRawRecord(m.Headers().Get(headerRawID), m.Data(), m.Headers().Get(headerRawRevision))
	}
	if _, err := q.storeAtomically(outcomes...); err != nil {
		return err
	}

	for _, m := range group {
		if err := m.Ack(); err != nil {
			return err
		}
	}
	return nil
}
