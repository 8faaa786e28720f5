//go:build long

package limits_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

const limitedAccount = `
accounts { SHOP { jetstream { max_file: 160MB, max_mem: 0 }, users: [{ user: shop, password: shop }] } }
no_auth_user: shop`

// withLimitedStorage runs a scenario under a limit of the account, and under one of the servers. Of three servers, the
// foreign stream then fills only one.
func withLimitedStorage(t *testing.T, scenario func(*lab)) {
	t.Parallel()
	t.Run("account", func(t *testing.T) { onOneAndThree(t, limitedAccount, scenario) })
	t.Run("server", func(t *testing.T) { onOneAndThree(t, "jetstream { max_file_store: 128MB }", scenario) })
}

// hasOneFullServerOfThree identifies the case in which NATS itself stalls. A clustered server that is out of storage
// drops all Raft traffic. It remains the leader of its consumers, which see no new messages, and can answer its clients
// that JetStream is unavailable.
func (l *lab) hasOneFullServerOfThree() bool { return strings.Contains(l.Name(), "server/three") }

// foreignStream is a stream of another application in the same account. It has no size limit.
type foreignStream struct {
	*lab
	js     jetstream.JetStream
	stream jetstream.Stream
}

func (l *lab) createForeignStream() foreignStream {
	f := foreignStream{lab: l, js: l.jetStream()}
	natstest.Eventually(l, "the foreign stream is created", func() bool {
		ctx, cancel := context.WithTimeout(l.Context(), 3*time.Second) // A cluster that has just formed can drop the request.
		defer cancel()
		var err error
		f.stream, err = f.js.CreateStream(ctx, jetstream.StreamConfig{Name: "LOGS", Subjects: []string{"logs"}})
		return err == nil
	})
	return f
}

// takeAllSpace writes until the account refuses even one byte.
func (f foreignStream) takeAllSpace(ctx context.Context) {
	for size := 512 << 10; size > 0 && ctx.Err() == nil; {
		if _, err := f.js.Publish(ctx, "logs", make([]byte, size)); err != nil {
			size /= 4
		}
	}
}

// accepted sends one message on each path, which blocks or fails until release is closed.
type accepted struct {
	*lab
	release chan struct{}
}

type report struct{ Name string }

func (report) Kind() string { return "report" }

func (a accepted) run(name string) error {
	select {
	case <-a.release:
		a.count(name)
		return nil
	default:
		return errors.New("not yet")
	}
}

func (a accepted) register(n *cluster.Node) {
	quick := cluster.Retry(cluster.RetryPolicy{Retries: 1000, Min: 200 * time.Millisecond, Max: time.Second})
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[task]) error { return a.run(m.Body.Name) }, quick)
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[report]) error { return a.run(m.Body.Name) },
		quick, cluster.RateLimit(100, time.Second))
	cluster.Subscribe(n, "billing", func(_ context.Context, m *cluster.Msg[paid]) error { return a.run(m.Body.Name) }, quick)
}

// Another application fills the account and then stops writing. A deployment still moves the dispatchers, and
// everything that removes data still works.
func TestDeploymentInAFullAccount(t *testing.T) {
	natstest.Slow(t)
	withLimitedStorage(t, func(l *lab) {
		logs, work := l.createForeignStream(), accepted{l, make(chan struct{})}
		a := l.join("a", work.register)
		notes, err := state.Open[string](l.ctx(), a, "notes")
		l.must(err)
		_, err = notes.Update(l.ctx(), "ann", func(v *string) error { *v = "text"; return nil })
		l.must(err)
		l.must(a.PauseKind(l.ctx(), filler{}.Kind()))
		l.must(errors.Join(
			a.Send(l.ctx(), cluster.Key("k"), task{Name: "key"}), a.Send(l.ctx(), cluster.Lane("l"), report{"lane"}),
			a.Publish(l.ctx(), paid{"event"}), a.Send(l.ctx(), cluster.Any(), filler{}), a.Send(l.ctx(), cluster.Key("f"), filler{}),
			a.Send(l.ctx(), cluster.Any(), task{Name: "canceled"}, cluster.After(time.Hour), cluster.Unique("reminder")),
		))
		logs.takeAllSpace(l.ctx())

		l.must(errors.Join(a.Cancel(l.ctx(), "reminder"), notes.Delete(l.ctx(), "nobody"), notes.Delete(l.ctx(), "ann")))
		if dropped, err := a.Queued().DropAll(l.ctx(), cluster.QueuedFilter{Kind: filler{}.Kind()}); err != nil || dropped != 2 {
			l.Errorf("dropped %+v: %v", dropped, err)
		}
		logs.takeAllSpace(l.ctx())
		l.must(a.Leave(l.ctx()))
		close(work.release)
		if l.hasOneFullServerOfThree() {
			l.must(logs.stream.Purge(l.ctx()))
		}
		l.join("b", work.register)
		for _, name := range []string{"key", "event", "lane"} {
			l.awaitRuns(name, 1)
		}
		l.wantNoRepeats()
	})
}

// Another application takes every byte that becomes free, until an operator purges its stream.
func TestAcceptedWorkFinishesAfterAFullAccount(t *testing.T) {
	natstest.Slow(t)
	withLimitedStorage(t, func(l *lab) {
		logs, work := l.createForeignStream(), accepted{l, make(chan struct{})}
		a := l.join("a", work.register)
		l.join("b", work.register)
		logs.takeAllSpace(l.ctx())
		l.must(logs.stream.Purge(l.ctx(), jetstream.WithPurgeKeep(100)))
		for _, send := range []func() error{
			func() error { return a.Publish(l.ctx(), paid{"event"}) },
			func() error { return a.Send(l.ctx(), cluster.Any(), task{Name: "retry"}) },
			func() error { return a.Send(l.ctx(), cluster.To("b"), task{Name: "mail"}) },
			func() error { return a.Send(l.ctx(), cluster.Key("k"), task{Name: "key"}) },
			func() error { return a.Send(l.ctx(), cluster.Lane("l"), report{"lane"}) },
			func() error {
				return a.Send(l.ctx(), cluster.Any(), task{Name: "delayed"}, cluster.After(8*time.Second))
			},
		} {
			// The leader of each stream learns of the free space in its own time.
			natstest.Eventually(l, "the account has space", func() bool { return send() == nil })
		}

		logs.takeAllSpace(l.ctx()) // On a busy machine, this can take longer than the outage.
		outage, end := context.WithTimeout(l.Context(), 15*time.Second)
		defer end()
		var writer sync.WaitGroup
		writer.Go(func() {
			for ; outage.Err() == nil; time.Sleep(5 * time.Millisecond) { // The other application retries.
				logs.takeAllSpace(outage)
			}
		})
		if !l.hasOneFullServerOfThree() { // There, the other two servers may have taken over.
			natstest.Eventually(l, "senders get ErrFull", func() bool {
				return errors.Is(a.Send(l.ctx(), cluster.Any(), filler{}), cluster.ErrFull)
			})
		}
		writer.Wait()
		close(work.release)
		l.must(logs.stream.Purge(l.ctx()))
		for _, name := range []string{"event", "retry", "mail", "key", "lane", "delayed"} {
			l.awaitRuns(name, 1)
		}
	})
}
