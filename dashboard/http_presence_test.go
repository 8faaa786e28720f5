package dashboard

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/presence"
)

// startGateway starts a node with the entries user.0 to user.<count-1> in the directory "users".
func startGateway(t *testing.T, c *clustertest.Cluster, id string, count int, value string) (users *presence.Directory[string]) {
	t.Helper()
	c.Node(id, func(n *cluster.Node) {
		users = presence.New[string](n, "users")
		for i := range count {
			_, err := users.Add(fmt.Sprint("user.", i), value)
			must(t, err)
		}

		remove, err := users.Add("user.1.removed", value)
		must(t, err)
		remove()
	})
	return users
}

func TestPresenceIsCountedAndSearched(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		host := c.Node("host", func(*cluster.Node) {})
		operator := operatorOf(t, host)
		operator.want(http.StatusOK, "GET presence", `{"directories":[]}`)

		users := startGateway(t, c, "a", 2500, "phone")
		startGateway(t, c, "b", 20, "phone")
		c.Settle()
		subscriptions := host.Conn().NumSubscriptions()
		received := host.Conn().Stats().InBytes

		counts := `"count":2520,"nodes":[{"node":"a","count":2500,"unready":false},{"node":"b","count":20,"unready":false}]`
		operator.want(http.StatusOK, "GET presence", counts)

		var want []presenceEntry
		for _, e := range users.List("user.1") {
			want = append(want, presenceEntry{e.Key, `"phone"`, e.Node, e.ID, e.Unready})
		}
		got := fetch[presenceSearch](operator, "GET presence/users?prefix=user.1")
		if got.Matches != len(want) || !reflect.DeepEqual(got.Entries, want[:defaultPageSize]) {
			t.Errorf("got %+v, want %d matches that start with %+v", got, len(want), want[:defaultPageSize])
		}

		if size := host.Conn().Stats().InBytes - received; size > 20_000 {
			t.Errorf("the host has received %d bytes, want only the results", size)
		}
		if got := host.Conn().NumSubscriptions(); got > subscriptions {
			t.Errorf("the host has %d subscriptions, want %d as before", got, subscriptions)
		}

		operator.want(http.StatusOK, "GET presence/users?prefix=z", counts, `"matches":0,"entries":[]`)
		operator.want(http.StatusNotFound, "GET presence/%3E")
		for _, query := range []string{"prefix=", "prefix=%ff", "limit=0", "key=a", "prefix=" + strings.Repeat("a", 1001)} {
			operator.want(http.StatusBadRequest, "GET presence/users?"+query)
		}

		viewer := client{t, Handler(host, Config{})}
		viewer.want(http.StatusForbidden, "GET presence/users?prefix=user.1")
		viewer.want(http.StatusOK, "GET presence/users", `{"name":"users",`+counts+`}`)

		c.Hang("a")
		operator.want(http.StatusOK, "GET presence/users", `"node":"a","count":null`, "no response", `"matches":20`)
		c.Heal("a")
	})
}

// Together, the values would exceed the max_payload of NATS.
func TestLargePresenceValuesShortenTheResult(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		c := clustertest.New(t)
		startGateway(t, c, "a", 100, strings.Repeat("x", 16_000))

		got := fetch[presenceSearch](operatorOf(t, c.Node("host", func(*cluster.Node) {})), "GET presence/users?limit=100")
		if got.Matches != 100 || len(got.Entries) != 4 {
			t.Errorf("got %d of %d matches, want 4 of 100", len(got.Entries), got.Matches)
		}
	})
}

func TestOnlyPresenceNeedsItsPermission(t *testing.T) {
	natstest.Scenario(t)
	permissions := documented(t, "../docs/reference/permissions.md")
	operatorOf(t, observer(t, permissions).node).want(http.StatusOK, "GET presence/users", `"key":"ann"`)

	n := observer(t, strings.Replace(permissions, "catga.shop.presence.node.>", "nothing", 1)).node
	operator := operatorOf(t, n)
	for _, request := range []string{"GET presence", "GET presence/users"} {
		operator.want(http.StatusServiceUnavailable, request, `"denied"`, "publish to catga.shop.presence.node.*.users")
	}
	if err := n.Conn().LastError(); err != nil {
		t.Errorf("got the connection error %v, want none", err)
	}

	operator.want(http.StatusOK, "GET state", `"findings":[]`)
	if report := operator.want(http.StatusOK, "GET doctor"); strings.Contains(report, "presence") {
		t.Errorf("got the report %s, want no mention of presence", report)
	}
}
