package recovery_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

type nodeSpec struct{ URL string }

func TestMain(m *testing.M) {
	natstest.AsRole(playNode)
	natstest.Main(m)
}

// playNode is the node "lost". It prints a line for each message that it begins to run, and finishes none.
func playNode(spec nodeSpec) error {
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	nc, err := nats.Connect(spec.URL)
	must(err)
	k := handler.New(handler.Kind{Name: "k", Concurrency: 100, Handle: func(ctx context.Context, m *handler.Message) (handler.Answer, error) {
		fmt.Println(m.ID)
		<-ctx.Done()
		return handler.Answer{}, nil
	}})
	s, err := msgstore.Open(context.Background(), nc, msgstore.Config{Cluster: "test", Node: "lost"})
	must(err)
	q := newQueue(s, queue.Config{Kinds: map[string]*handler.Runner{"k": k}})
	must(q.Prepare(context.Background()))
	must(q.Start(context.Background()))
	natstest.AwaitEndOfInput()
	return nil
}

// A process is killed with messages in its handlers, and its NATS server may be killed with it. All
// messages run elsewhere, and once.
func TestKilledProcess(t *testing.T) {
	for name, killServer := range map[string]bool{"alone": false, "with its NATS server": true} {
		t.Run(name, func(t *testing.T) {
			server := natstest.Start(t)
			c := &cluster{view: newView(), dial: func() *nats.Conn { return natstest.Dial(t, server.URL()) }, ran: map[string][]string{}}
			a := c.join(t, "a", kvregistry.MailKeep, "k")
			a.Kinds["k"].Pause()
			process := natstest.Spawn(t, natstest.Role(nodeSpec{server.URL()}))
			lost := members.Member{ID: "lost", Token: "t", Kinds: []string{"k"}, Mail: kvregistry.MailReroute}
			c.set(lost)
			var ids []string
			for i := range 50 {
				work, mail := fmt.Sprint("work ", i), fmt.Sprint("mail ", i)
				send(t, a, msgstore.Any, work)
				send(t, a, msgstore.Node("lost"), mail)
				ids = append(ids, work, mail)
			}
			for range ids { // all of them run
				process.Next()
			}
			defer natstest.RequireReleases(t, a.nc)()
			process.Kill()
			if killServer {
				server.Kill()
			}
			a.Kinds["k"].Resume()
			lost.State = members.Lost
			c.set(lost)
			if killServer {
				server.Restart(t)
			}
			start := time.Now()
			for _, id := range ids {
				c.await(t, id, "a")
			}
			t.Log("they ran elsewhere after", time.Since(start))
			if time.Since(start) > 12*time.Second {
				natstest.Latef(t, "the failover took %v, want at most 12 s", time.Since(start))
			}
		})
	}
}
