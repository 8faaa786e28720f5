//go:build long

package limits_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

// unevenLab is three servers, of which one has little storage. Nodes have only the permissions that Catga lists.
type unevenLab struct {
	*lab
	servers  []*natstest.Server
	small    *natstest.Server
	operator jetstream.JetStream
}

var orders = cluster.Source{Stream: "ORDERS", Subject: "ORDERS"}

func startUnevenLab(t *testing.T) unevenLab {
	l := unevenLab{lab: &lab{T: t, runs: map[string]int{}}}
	grants, err := cluster.Permissions(cluster.Config{Cluster: "shop"})
	l.must(err)
	grants, err = grants.WithSource("import", orders)
	l.must(err)
	users := fmt.Sprintf("authorization { users: [{user: operator, password: pw}, {user: node, password: pw, %s}] }\n", grants)
	l.servers = natstest.StartCluster(t, 3, natstest.ConfigText(users)).Servers
	l.small = l.servers[2]
	l.url = loginURL(l.servers[0], "node")
	l.operator, err = jetstream.New(natstest.Dial(t, loginURL(l.servers[0], "operator")))
	l.must(err)

	// After the restart, another server leads the cluster, and it accepts sizes that the small one cannot reserve.
	l.small.Stop(t)
	l.small.Configure(t, users+"jetstream { max_file_store: 160MB }\nserver_tags: [small]\ncluster { no_advertise: true }")
	l.small.Restart(t)
	natstest.Eventually(t, "the small server takes streams", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := l.operator.CreateStream(ctx, jetstream.StreamConfig{Name: "LOGS", Placement: &jetstream.Placement{Tags: []string{"small"}}})
		return err == nil
	})
	return l
}

func loginURL(s *natstest.Server, user string) string {
	return strings.Replace(s.URL(), "://", "://"+user+":pw@", 1)
}

// inspect returns one server's own view of its streams and consumers.
func (l *lab) inspect(s *natstest.Server) (info server.JSInfo, streams []server.StreamDetail) {
	req, err := http.NewRequestWithContext(l.ctx(), http.MethodGet, s.MonitorURL()+"/jsz?consumers=1&config=1", nil)
	l.must(err)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	l.must(err)
	defer resp.Body.Close()
	l.must(json.NewDecoder(resp.Body).Decode(&info))
	for _, account := range info.AccountDetails {
		streams = append(streams, account.Streams...)
	}
	return info, streams
}

// awaitCommonSize waits until all replicas of a stream have the same size limit, and returns it.
func (l unevenLab) awaitCommonSize(stream string) (size int64) {
	natstest.Eventually(l, "the replicas of "+stream+" have the same size", func() bool {
		var sizes []int64
		for _, s := range l.servers {
			_, streams := l.inspect(s)
			i := slices.IndexFunc(streams, func(d server.StreamDetail) bool { return d.Name == stream })
			sizes = append(sizes, streams[i].Config.MaxBytes)
		}
		size = slices.Max(sizes)
		return size == slices.Min(sizes)
	})
	return size
}

func TestStreamsGrowOnAllServersOrNone(t *testing.T) {
	t.Parallel()
	l := startUnevenLab(t)
	n := l.join("a", func(n *cluster.Node) {
		jobs.Handle(n, func(_ context.Context, m *cluster.Msg[task]) (string, error) {
			return strings.Repeat(m.Body.Text, 400_000), nil
		})
	})
	l.must(n.PauseKind(l.ctx(), "task"))
	for i := range 4 {
		l.must(jobs.Start(l.ctx(), n, name("large", i), cluster.Any(), task{Text: "x"}))
	}

	// An operator can take only what the small server has.
	info, _ := l.inspect(l.small)
	free := info.Config.MaxStore - int64(info.ReservedStore)
	if _, err := n.Streams().Update(l.ctx(), "later", cluster.StreamLimits{MaxBytes: 1 << 30}); !natsio.IsPermanent(err) {
		t.Errorf("an update beyond the small server: %v", err)
	}
	if size := l.awaitCommonSize("catga_shop_LATER"); size != 1<<20 {
		t.Errorf("the refused update has left a size of %d", size)
	}
	_, err := n.Streams().Update(l.ctx(), "later", cluster.StreamLimits{MaxBytes: free - 10<<20})
	l.must(err)
	time.Sleep(2 * time.Second) // The servers report their reservations once a second.

	// The results exceed the bucket, so the node raises its limit by what is left.
	l.must(n.ResumeKind(l.ctx(), "task"))
	for i := range 4 {
		_, err := jobs.Result[string](l.ctx(), n, name("large", i))
		l.must(err)
	}
	if size := l.awaitCommonSize("KV_catga-jobs_shop"); size <= 1<<20 {
		t.Errorf("the jobs bucket has a size of %d", size)
	}
	if strings.Contains(l.small.Log(), "Stream update failed") {
		t.Error("the replicas have had different sizes for a while")
	}
	l.small.Stop(t)
	l.small.Restart(t) // This waits until the server is healthy.
}

// moveConsumersToSmallServer makes the small server the leader of every consumer.
func (l unevenLab) moveConsumersToSmallServer() {
	placement := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, l.small.Name())
	natstest.Eventually(l, "the small server leads all consumers", func() bool {
		leadsAll := true
		_, streams := l.inspect(l.small)
		for _, stream := range streams {
			for _, c := range stream.Consumer {
				if c.Cluster.Leader != l.small.Name() {
					leadsAll = false
					_, _ = l.operator.Conn().Request("$JS.API.CONSUMER.LEADER.STEPDOWN."+c.Stream+"."+c.Name, placement, time.Second)
				}
			}
		}
		time.Sleep(300 * time.Millisecond) // A request during a transfer would make the new leader step down.
		return leadsAll
	})
}

func (l unevenLab) fillSmallServer() {
	for data := make([]byte, 1000<<10); ; {
		_, err := l.operator.Publish(l.ctx(), "LOGS", data)
		if natsio.IsFull(err) {
			return
		}
		l.must(err)
	}
}

type nap struct{}

func (nap) Kind() string { return "nap" }

func TestWorkContinuesBesideAFullServer(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	l := startUnevenLab(t)
	l.url = loginURL(l.small, "node") + "," + l.url
	l.options = []nats.Option{nats.DontRandomize()}
	_, err := l.operator.CreateStream(l.ctx(), jetstream.StreamConfig{Name: orders.Stream, Replicas: 3})
	l.must(err)
	register := func(n *cluster.Node) {
		countEvent := func(_ context.Context, m *cluster.Msg[paid]) error {
			l.count(m.Body.Name)
			return nil
		}
		cluster.Subscribe(n, "billing", countEvent)
		cluster.SubscribeStream(n, "import", orders, countEvent)
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[task]) error {
			l.count(m.Body.Name)
			return nil
		})
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[nap]) (int, error) {
			if err := jobs.Sleep(ctx, "nap", time.Second); err != nil {
				return 0, err
			}
			return l.count(m.ID), nil
		})
	}
	useEveryPath := func(n *cluster.Node, round string) {
		foreign := natsio.Retry(l.ctx(), nil, func(ctx context.Context) error {
			_, err := l.operator.Publish(ctx, orders.Subject, fmt.Appendf(nil, `{"Name":"foreign%s"}`, round))
			return err
		})
		l.must(errors.Join(foreign,
			n.Send(l.ctx(), cluster.Any(), task{Name: "work" + round}),
			n.Send(l.ctx(), cluster.To(n.ID()), task{Name: "mail" + round}),
			n.Send(l.ctx(), cluster.All(), task{Name: "broadcast" + round}),
			n.Send(l.ctx(), cluster.Key("k"), task{Name: "key" + round}),
			n.Send(l.ctx(), cluster.Any(), task{Name: "delay" + round}, cluster.After(time.Second)),
			n.Publish(l.ctx(), paid{"event" + round}),
			jobs.Start(l.ctx(), n, "job"+round, cluster.Any(), nap{}),
		))
		for _, path := range []string{"work", "mail", "broadcast", "delay", "job", "foreign", "key", "event"} {
			l.awaitRuns(path+round, 1)
		}
	}
	a := l.join("a", register)
	useEveryPath(a, " before")
	l.moveConsumersToSmallServer()
	l.fillSmallServer()
	useEveryPath(a, " while full")

	b := l.join("b", register)
	l.must(a.Leave(l.ctx()))
	useEveryPath(b, " on a new node")
}
