//go:build long

package released_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// departures is a server on which current nodes delete the consumers of nodes of the previous release. All nodes have the
// permissions of that release.
type departures struct {
	*testing.T
	url           string
	admin         jetstream.JetStream
	announcements *nats.Subscription
}

// bulletin is the kind "news" of testdata/service.
type bulletin struct{ Text string }

func (bulletin) Kind() string { return "news" }

func newDepartures(t *testing.T) *departures {
	d := &departures{T: t}
	permissions, err := exec.CommandContext(bounded(t), must(t, previous.program), "permissions").Output()
	d.check(err)
	url := natstest.Start(t, natstest.ConfigText(fmt.Sprintf(
		"accounts { A { jetstream: enabled, users: [{user: admin, password: pw}, {user: node, password: pw, %s}] } }", permissions,
	))).URL()
	d.url = strings.Replace(url, "://", "://node:pw@", 1)

	nc := natstest.Dial(t, url, nats.UserInfo("admin", "pw"))
	d.admin, err = jetstream.New(nc)
	d.check(err)
	d.announcements, err = nc.SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.PAUSE.>")
	d.check(err)
	return d
}

func (d *departures) check(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *departures) joinOld(id string) *process {
	p := start(d.T, must(d.T, previous.program), spec{ID: id, URL: d.url, API: firstAPI})
	p.await(d.T, "joined")
	return p
}

func (d *departures) newNode(id string) *cluster.Node {
	n, err := cluster.New(natstest.Dial(d, d.url), cluster.Config{Cluster: "shop", Node: id})
	d.check(err)
	d.Cleanup(func() { _ = n.Close() })
	cluster.Handle(n, func(context.Context, *cluster.Msg[bulletin]) error { return nil })
	return n
}

func (d *departures) readStream(s wire.Stream) *jetstream.StreamInfo {
	stream, err := d.admin.Stream(bounded(d.T), wire.Cluster("shop").Stream(s))
	d.check(err)
	return stream.CachedInfo()
}

func (d *departures) limitConsumers(limit int) {
	for _, s := range []wire.Stream{wire.Mail, wire.Fanout} {
		config := d.readStream(s).Config
		config.MaxConsumers = limit
		_, err := d.admin.UpdateStream(bounded(d.T), config)
		d.check(err)
	}
}

// backdateDeparture makes a node's record say that it left an hour ago.
func (d *departures) backdateDeparture(id string) {
	c, ctx := wire.Cluster("shop"), bounded(d.T)
	stream, err := d.admin.Stream(ctx, c.Stream(wire.Members))
	d.check(err)
	m, err := stream.GetLastMsgForSubject(ctx, c.KeySubject(wire.Members, wire.MemberKey(id)))
	d.check(err)

	var record map[string]json.RawMessage
	d.check(json.Unmarshal(m.Data, &record))
	record["seen_ms"] = fmt.Append(nil, time.Now().Add(-time.Hour).UnixMilli())
	data, err := json.Marshal(record)
	d.check(err)
	_, err = d.admin.Publish(ctx, m.Subject, data)
	d.check(err)
}

func (d *departures) awaitAnnouncement() {
	_, err := d.announcements.NextMsg(limit)
	d.check(err)
}

func TestExitOfAnOldAnonymousNodeFreesItsConsumers(t *testing.T) {
	t.Parallel()
	d := newDepartures(t)
	n := d.newNode("new")
	d.check(n.Join(bounded(t)))
	d.joinOld("").kill()

	d.awaitAnnouncement()
	successor := d.joinOld("")
	successor.id = "successor" // In a task, the empty ID stands for any node.
	natstest.Eventually(t, "only the live nodes have consumers", func() bool {
		return d.readStream(wire.Mail).State.Consumers == 2 && d.readStream(wire.Fanout).State.Consumers == 2
	})
	d.check(n.Send(bounded(t), cluster.All(), bulletin{"broadcast"}))
	handled(t, []task{{"", "news", "broadcast"}}, successor)
}

func TestOldNodeReturnsDuringItsEviction(t *testing.T) {
	raceWithDeletion(t, func(d *departures) { d.limitConsumers(1) })
}

func TestOldNodeReturnsWhileItsDormantMailboxIsDeleted(t *testing.T) {
	natstest.Slow(t)
	raceWithDeletion(t, func(d *departures) {
		d.backdateDeparture("old")
		time.Sleep(31 * time.Second) // Newer consumers are spared.
	})
}

// raceWithDeletion restarts an old node before, around and after a deletion, which follows its announcement by a second.
func raceWithDeletion(t *testing.T, arrange func(*departures)) {
	t.Parallel()
	for _, delay := range []time.Duration{0, 950 * time.Millisecond, 2 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			t.Parallel()
			d, ctx := newDepartures(t), bounded(t)
			d.joinOld("old").leave(t)
			sender := d.newNode("sender")
			d.check(sender.Observe(ctx))
			d.check(sender.Send(ctx, cluster.To("old"), bulletin{"old mail"}, cluster.AllowOffline()))
			arrange(d)

			n, joined := d.newNode("new"), make(chan error, 1)
			go func() { joined <- n.Join(ctx) }()
			d.awaitAnnouncement()
			time.Sleep(delay) // The delay selects the moment of the race.
			d.limitConsumers(2)
			old := d.joinOld("old")
			d.check(<-joined)

			d.check(sender.Send(ctx, cluster.To("old"), bulletin{"new mail"}, cluster.AllowOffline()))
			d.check(sender.Send(ctx, cluster.All(), bulletin{"broadcast"}))
			handled(t, []task{{"old", "news", "old mail"}, {"old", "news", "new mail"}, {"old", "news", "broadcast"}}, old)
		})
	}
}
