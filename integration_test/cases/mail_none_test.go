package cases_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

type circular struct{ Text string }

func (circular) Kind() string { return "circular" }

// mailRoom is a cluster whose nodes record the circulars that they handle.
type mailRoom struct {
	*clustertest.Cluster
	t             *testing.T
	sender        *cluster.Node
	handled, logs natstest.Transcript
}

func inMailRoom(t *testing.T, test func(*testing.T, *mailRoom)) {
	natstest.Heavy(t)
	clustertest.FakeTime(t, func(t *testing.T) {
		r := &mailRoom{Cluster: clustertest.New(t), t: t}
		r.sender = r.Join(cluster.Config{Node: "sender", Sends: []cluster.Message{circular{}}}, nil)
		test(t, r)
	})
}

func (r *mailRoom) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *mailRoom) join(id string, mail cluster.MailPolicy) *cluster.Node {
	cfg := cluster.Config{Node: id, Mail: mail, Metadata: map[string]string{"id": id, "zone": "a"}, Log: r.logs.WarnLogger()}
	return r.Join(cfg, r.register)
}

func (r *mailRoom) register(n *cluster.Node) {
	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[circular]) error {
		r.handled.Println(n.ID(), m.Body.Text)
		return nil
	})
}

func (r *mailRoom) send(to cluster.Target, text string, opts ...cluster.SendOption) error {
	return r.sender.Send(r.t.Context(), to, circular{text}, opts...)
}

func (r *mailRoom) wantConsumers(want int) {
	r.t.Helper()
	js, err := jetstream.New(r.sender.Conn())
	r.must(err)

	for _, name := range []wire.Stream{wire.Mail, wire.Fanout} {
		stream, err := js.Stream(r.t.Context(), wire.Cluster(r.sender.Cluster()).Stream(name))
		r.must(err)
		if got := stream.CachedInfo().State.Consumers; got != want {
			r.t.Errorf("%s has %d consumers, want %d", name, got, want)
		}
	}
}

func TestNodeWithoutMailRefusesOnlyDurableMessagesForItself(t *testing.T) {
	inMailRoom(t, func(t *testing.T, r *mailRoom) {
		worker := r.join("worker", cluster.MailNone)
		r.wantConsumers(0)
		r.must(r.send(cluster.Any(), "queued"))
		r.must(r.send(cluster.Key("k"), "keyed"))
		r.must(r.send(cluster.To("worker"), "direct", cluster.AtMostOnce()))
		r.must(r.send(cluster.All(), "shouted", cluster.AtMostOnce()))
		r.Settle()

		r.join("cache", cluster.MailKeep)
		for range 2 {
			r.must(r.send(cluster.Any(cluster.Where("zone=a")), "selected"))
		}
		r.must(r.send(cluster.All(cluster.Where("id=cache")), "broadcast"))

		refusals := []error{
			r.send(cluster.To("worker"), "refused"),
			r.send(cluster.All(), "refused"),
			r.send(cluster.All(), "refused", cluster.After(time.Second)),
			r.send(cluster.Any(cluster.Where("id=worker")), "refused"),
		}
		r.must(worker.Leave(t.Context()))
		refusals = append(refusals,
			r.send(cluster.To("worker"), "refused", cluster.AllowOffline()),
			r.send(cluster.All(), "refused", cluster.AllowOffline()),
		)
		for i, err := range refusals {
			isRefused := errors.Is(err, cluster.ErrNoHandler) && errors.Is(err, cluster.ErrNotDelivered)
			if !isRefused || !strings.Contains(err.Error(), "worker has MailNone") {
				t.Errorf("send %d = %v, want ErrNoHandler with the remedy", i, err)
			}
		}

		r.Settle()
		r.handled.WantInAnyOrder(t, "worker queued", "worker keyed", "worker direct", "worker shouted",
			"cache selected", "cache selected", "cache broadcast")
	})
}

func TestNodeThatGivesUpItsMailboxLosesNothing(t *testing.T) {
	inMailRoom(t, func(t *testing.T, r *mailRoom) {
		worker := r.join("worker", cluster.MailKeep)
		r.must(r.send(cluster.To("worker"), "early"))
		r.must(r.send(cluster.To("worker"), "delayed", cluster.After(30*time.Second)))
		r.must(r.send(cluster.All(), "skipped", cluster.After(30*time.Second)))
		r.Settle()
		r.must(worker.Leave(t.Context()))
		r.must(r.send(cluster.To("worker"), "waiting", cluster.AllowOffline()))
		r.must(r.send(cluster.All(), "broadcast"))

		worker = r.join("worker", cluster.MailNone)
		time.Sleep(3 * time.Minute) // The delays pass, and the node deletes its consumers.
		r.handled.WantInAnyOrder(t, "worker early", "worker broadcast")
		r.logs.Await(t, "broadcast skips a node")
		r.wantConsumers(0)

		for _, letter := range r.DeadLetters() {
			r.must(r.sender.DeadLetters().Replay(t.Context(), letter.Seq))
		}
		r.Settle()
		r.must(worker.Leave(t.Context()))

		r.join("worker", cluster.MailKeep)
		r.must(r.send(cluster.To("worker"), "again"))
		r.Settle()
		r.handled.WantInAnyOrder(t, "worker early", "worker broadcast", "worker waiting", "worker delayed", "worker again")
	})
}

func TestEarlyBroadcastWaitsForANodeWithMail(t *testing.T) {
	inMailRoom(t, func(t *testing.T, r *mailRoom) {
		r.must(r.send(cluster.All(), "early"))
		r.join("worker", cluster.MailNone)
		time.Sleep(5 * time.Second) // The worker finds no recipient.

		r.join("cache", cluster.MailKeep)
		r.handled.Await(t, "cache early")
	})
}
