//go:build long || hosts

package disks

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

const (
	accounts = 50
	// backlog is how many tasks stay queued, so that they outlive the Raft log.
	backlog = 40
)

// ledger writes to a key-value stream and a work queue, and remembers what they have acknowledged. Their size limits give
// them small blocks.
type ledger struct {
	t      *testing.T
	js     jetstream.JetStream
	writes int
	values map[string]string
	tasks  map[string]bool // not handled yet
}

func openLedger(t *testing.T, all []*machine) *ledger {
	t.Helper()
	nc := natstest.Dial(t, joinAddrs(all), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond), nats.ReconnectBufSize(-1))
	l := &ledger{t: t, js: must(jetstream.New(nc)), values: map[string]string{}, tasks: map[string]bool{}}
	retry(t, "create the streams", func(ctx context.Context) error {
		_, valuesErr := l.js.CreateStream(ctx, jetstream.StreamConfig{
			Name: "values", Subjects: []string{"values.*"}, Replicas: len(all), MaxBytes: 127_000, MaxMsgsPerSubject: 1, Discard: jetstream.DiscardNew,
		})
		_, tasksErr := l.js.CreateStream(ctx, jetstream.StreamConfig{
			Name: "tasks", Replicas: len(all), MaxBytes: 127_000, Retention: jetstream.WorkQueuePolicy, Discard: jetstream.DiscardNew,
		})
		_, err := l.js.CreateConsumer(ctx, "tasks", jetstream.ConsumerConfig{Durable: "worker", AckWait: time.Second})
		return errors.Join(valuesErr, tasksErr, err)
	})
	for n := range accounts {
		l.write(n)
	}
	return l
}

// write changes an account and queues a task.
func (l *ledger) write(account int) {
	l.writes++
	key, id := fmt.Sprint("values.", account), fmt.Sprintf("%06d", l.writes)
	value := strings.Repeat(id, 250)
	for _, subject := range []string{key, "tasks"} {
		retry(l.t, "publish", func(ctx context.Context) error {
			_, err := l.js.Publish(ctx, subject, []byte(value), jetstream.WithMsgID(id))
			return err
		})
	}
	l.values[key] = value
	l.tasks[value] = true
}

// elect makes a server lead both streams and the consumer.
func (l *ledger) elect(m *machine) {
	for _, request := range []string{"STREAM.%s.values", "STREAM.%s.tasks", "CONSUMER.%s.tasks.worker"} {
		retry(l.t, "elect "+m.name, func(ctx context.Context) error {
			info, err := l.js.Conn().RequestWithContext(ctx, "$JS.API."+fmt.Sprintf(request, "INFO"), nil)
			if err != nil || strings.Contains(string(info.Data), `"leader":"`+m.name+`"`) {
				return err
			}
			_, err = l.js.Conn().RequestWithContext(ctx, "$JS.API."+fmt.Sprintf(request, "LEADER.STEPDOWN"),
				[]byte(`{"placement":{"preferred":"`+m.name+`"}}`))
			return errors.Join(fmt.Errorf("it does not lead: %s", info.Data), err)
		})
	}
}

// audit reads every account and every queued task from the leaders, and then handles the oldest tasks.
func (l *ledger) audit() {
	values, tasks := l.readAll("values"), l.readAll("tasks")
	lost := 0
	for key, value := range l.values {
		if !values[value] {
			natstest.Violationf(l.t, "%s has lost write %.6s", key, value)
			lost++
		}
	}
	for task := range l.tasks {
		if !tasks[task] {
			natstest.Violationf(l.t, "task %.6s is lost", task)
			lost++
		}
	}
	if lost > 0 {
		l.t.FailNow()
	}
	for task := range l.tasks {
		for l.tasks[task] && task < fmt.Sprintf("%06d", l.writes-backlog) {
			retry(l.t, "handle task "+task[:6], l.handleTask)
		}
	}
}

func (l *ledger) handleTask(ctx context.Context) error {
	worker, err := l.js.Consumer(ctx, "tasks", "worker")
	if err != nil {
		return err
	}
	m, err := worker.Next(jetstream.FetchMaxWait(time.Second))
	if err != nil {
		return err
	}
	delete(l.tasks, string(m.Data()))
	_ = m.DoubleAck(ctx) // Otherwise it is redelivered.
	return nil
}

func (l *ledger) readAll(name string) map[string]bool {
	found := map[string]bool{}
	var last uint64
	retry(l.t, "read "+name, func(ctx context.Context) error {
		stream, err := l.js.Stream(ctx, name)
		for err == nil {
			var m *jetstream.RawStreamMsg
			if m, err = stream.GetMsg(ctx, last+1, jetstream.WithGetMsgSubject(">")); err == nil {
				found[string(m.Data)] = true
				last = m.Sequence
			}
		}
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return nil
		}
		return err
	})
	return found
}
