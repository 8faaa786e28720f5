package integration_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// deploy/permissions.conf shows what catga permissions prints, which is cluster.Permissions.
func TestPermissionsOfTheDocument(t *testing.T) {
	t.Parallel()
	want := grants(t, cluster.Config{Cluster: "shop", Node: "orders-1", NoProvision: true}).String()
	if got, err := os.ReadFile("../deploy/permissions.conf"); err != nil || string(got) != want+"\n" {
		t.Errorf("deploy/permissions.conf has\n%s\nwant\n%s\nerror: %v", got, want, err)
	}
	// The subjects that docs/reference/permissions.md lists for observers are those that a node needs for the same operations.
	doc, err := os.ReadFile("../docs/reference/permissions.md")
	if err != nil {
		t.Fatal(err)
	}
	node := grants(t, cluster.Config{Cluster: "shop", Node: "orders-1", NoProvision: true}, "accounts")
	more := regexp.MustCompile(`(?m)^\| (follow topics|use jobs|use the store).*$`).FindAllString(string(doc), -1)
	subjects := regexp.MustCompile("`([^`]+[.][^`]+)`").FindAllStringSubmatch(strings.Join(more, ""), -1)
	if len(more) != 3 || len(subjects) != 12 {
		t.Fatalf("%d lines with %d subjects: %q", len(more), len(subjects), subjects)
	}
	for _, s := range subjects {
		if !slices.Contains(slices.Concat(node.Publish, node.Subscribe), s[1]) {
			t.Errorf("docs/reference/permissions.md lists %s, which no node needs", s[1])
		}
	}
}

// While a server is down, a read has to prove its leader. Without the permission for that, it waits for the next heartbeat.
func TestRestrictedUserReadsTopicWhileAServerIsDown(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	restricted := grants(t, cluster.Config{Cluster: "shop", Node: "orders-1"})
	restricted.Publish = slices.DeleteFunc(restricted.Publish, func(s string) bool { return strings.HasSuffix(s, "MSG.DELETE.catga_shop_TOPICS") })
	servers := natstest.StartCluster(t, 3, natstest.ConfigText(fmt.Sprintf(`no_auth_user: operator
		authorization { users: [{user: operator}, {user: orders-1, password: pw, %s}, {user: orders-2, password: pw, %s}] }`,
		restricted, grants(t, cluster.Config{Cluster: "shop", Node: "orders-2"})))).Servers
	join := func(id string, wantsWarning bool) *cluster.Node {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		nc := natstest.Dial(t, servers[0].URL(), nats.UserInfo(id, "pw"), nats.CustomInboxPrefix("_INBOX_"+id))
		n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: id, Log: slog.New(slog.NewTextHandler(log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		if err := errors.Join(n.Join(bounded(t)), n.Send(bounded(t), cluster.Topic("room"), note{})); err != nil {
			t.Fatal(err)
		}
		if text, _ := os.ReadFile(log.Name()); strings.Contains(string(text), "MSG.DELETE.catga_shop_TOPICS") != wantsWarning {
			t.Errorf("the log of %s should name the missing permission: %v\n%s", id, wantsWarning, text)
		}
		return n
	}
	const heartbeat = time.Second
	limits := map[*cluster.Node]time.Duration{join("orders-2", false): heartbeat / 2, join("orders-1", true): 2 * heartbeat}
	servers[2].Stop(t)
	time.Sleep(4 * time.Second) // Until then, the last answer of the stopped server proves the leader.
	for n, limit := range limits {
		var took []time.Duration
		for range 7 {
			start := time.Now()
			for _, err := range cluster.Read[note](bounded(t), n, "room", cluster.Last(50)) {
				if err != nil {
					t.Fatal(err)
				}
			}
			took = append(took, time.Since(start))
		}
		if slices.Sort(took); took[len(took)/2] > limit {
			natstest.Latef(t, "the median read of %s should take less than %v", n.ID(), limit)
		}
		t.Log(n.ID(), took)
	}
}

// The table of docs/reference/permissions.md. shop and bank are clusters in one account, other is another account.
func TestWhatAMemberCanDo(t *testing.T) {
	t.Parallel()
	member := grants(t, cluster.Config{Cluster: "shop", Node: "orders-1", NoProvision: true})
	srv := natstest.Start(t, natstest.ConfigText(fmt.Sprintf(`accounts {
		ONE: {jetstream: enabled, users: [{user: operator, password: pw}, {user: member, password: pw, %s}]}
		OTHER: {jetstream: enabled, users: [{user: other, password: pw}]}
	}`, member)))
	operator := natstest.Dial(t, srv.URL(), nats.UserInfo("operator", "pw"))
	addStreams(t, operator)
	refused := make(chan error, 8)
	nc := natstest.Dial(t, srv.URL(), nats.UserInfo("member", "pw"), nats.CustomInboxPrefix("_INBOX_orders-1"),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err }))

	for _, subject := range []string{
		"catga.bank.work.pay", "$KV.catga_bank.node.a", "payroll", // what belongs to others
		"$KV.catga-beats_shop.beat.orders-2", // the life of another node
		"$JS.API.STREAM.DELETE.catga_shop_WORK", "$JS.API.STREAM.CREATE.mine", "$JS.API.STREAM.UPDATE.catga_shop_WORK",
		"$JS.API.STREAM.SNAPSHOT.catga_shop_WORK", "$JS.API.STREAM.NAMES", "$JS.API.STREAM.MSG.GET.KV_catga_bank",
	} {
		if err := nc.Publish(subject, nil); err != nil {
			t.Fatal(err)
		}
		if err := receive(t, refused, "the refusal of "+subject); !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), subject) {
			t.Errorf("%s: %v", subject, err)
		}
	}
	for _, subject := range []string{">", "_INBOX.>", "_INBOX_orders-2.>", "catga.bank.>", "catga.shop.call.node.orders-2.>", "payroll"} {
		if _, err := nc.SubscribeSync(subject); err != nil {
			t.Fatal(err)
		}
		if err := receive(t, refused, "the refusal of "+subject); !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), subject) {
			t.Errorf("%s: %v", subject, err)
		}
	}

	// JetStream sends what a consumer delivers to any subject of the account, whatever its creator may publish.
	heard, err := operator.SubscribeSync("payroll")
	if err != nil {
		t.Fatal(err)
	}
	other := natstest.Dial(t, srv.URL(), nats.UserInfo("other", "pw"))
	strange, err := other.SubscribeSync("payroll")
	if err != nil {
		t.Fatal(err)
	}
	if err := other.FlushWithContext(bounded(t)); err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish(bounded(t), "catga.shop.work.x", []byte("from a member")); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreatePushConsumer(bounded(t), "catga_shop_WORK", jetstream.ConsumerConfig{DeliverSubject: "payroll", AckPolicy: jetstream.AckNonePolicy}); err != nil {
		t.Fatal(err)
	}
	if m, err := heard.NextMsgWithContext(bounded(t)); err != nil || string(m.Data) != "from a member" {
		t.Errorf("%+v, %v", m, err)
	}
	if err := other.FlushWithContext(bounded(t)); err != nil {
		t.Fatal(err)
	}
	if n, _, err := strange.Pending(); err != nil || n > 0 {
		t.Errorf("%d messages in the other account, %v", n, err)
	}
}
