package presence

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestPermissionsOfPresence(t *testing.T) {
	var users strings.Builder
	for _, id := range []string{"a", "b", "earlier"} {
		grants, err := cluster.Permissions(cluster.Config{Cluster: "test", Node: id})
		must(t, err)
		if id == "earlier" {
			grants.Subscribe = slices.DeleteFunc(grants.Subscribe, func(s string) bool { return strings.Contains(s, ".presence.") })
		}
		fmt.Fprintf(&users, "{user: %s, password: test, %s}\n", id, grants)
	}
	server := natstest.Start(t, natstest.ConfigText("accounts: {APP: {jetstream: enabled, users: [\n"+users.String()+"]}}"))

	newNode := func(id string) *cluster.Node {
		nc := natstest.Dial(t, server.URL(), nats.UserInfo(id, "test"), nats.CustomInboxPrefix("_INBOX_"+id))
		n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: id, MaxBytes: 8 << 20})
		must(t, err)
		t.Cleanup(func() { _ = n.Close() })
		return n
	}

	err := New[int](newNode("earlier"), "users").node.Join(t.Context())
	if !errors.Is(err, cluster.ErrDenied) || !strings.Contains(err.Error(), "catga.test.presence.all.users") {
		t.Errorf("Join() = %v, want ErrDenied with the subject", err)
	}
	must(t, newNode("earlier").Join(t.Context()))

	var d *Directory[int]
	for _, id := range []string{"a", "b"} {
		d = New[int](newNode(id), "users")
		add(t, d, id, 1)
		must(t, d.node.Join(t.Context()))
		must(t, d.Wait(t.Context()))
	}
	expect(t, d.List(""), "a@a b@b")
}
