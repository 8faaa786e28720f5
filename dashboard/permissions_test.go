package dashboard

import (
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/presence"
)

// observer looks at the cluster of one node, as a NATS user with these permissions.
func observer(t *testing.T, permissions string) *Inspector {
	t.Helper()
	srv := natstest.Start(t, natstest.ConfigText(`authorization { users: [
		{user: node, password: pw}
		{user: viewer, password: pw, `+permissions+`}
	]}`))
	member, err := cluster.New(natstest.Dial(t, srv.URL(), nats.UserInfo("node", "pw")), cluster.Config{Cluster: "shop", Node: "orders-1"})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Handle(member, func(context.Context, *cluster.Msg[job]) error { return nil })
	_, err = presence.New[string](member, "users").Add("ann", "phone")
	must(t, err)
	if err := member.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = member.Close() })
	nc := natstest.Dial(t, srv.URL(), nats.UserInfo("viewer", "pw"), nats.CustomInboxPrefix("_INBOX_viewer"))
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: "viewer", NoProvision: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Observe(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return Inspect(n)
}

// documented returns the permissions that a manual lists for a program that observes.
func documented(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	all := regexp.MustCompile("(?s)```text\n(permissions.*?)```").FindAllSubmatch(text, -1)
	if len(all) == 0 {
		t.Fatalf("%s lists no permissions", path)
	}
	return string(all[len(all)-1][1])
}

// With the permissions in docs/reference/permissions.md, an observer shows all pages. If one is missing, it names it, instead of
// saying that the nodes do not answer.
func TestPermissionsOfAnObserver(t *testing.T) {
	i := observer(t, documented(t, "../docs/reference/permissions.md"))
	s, err := i.State(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if s.Complete(0); len(s.Findings) > 0 || s.Kinds["job"].Places == 0 {
		t.Errorf("the state is %+v", s)
	}
	_, groups := i.Groups(t.Context())
	_, owners := i.Owners(t.Context())
	_, owner := i.Owner(t.Context(), "order-17")
	_, history := i.History(t.Context(), "")
	_, node := i.Node(t.Context(), "orders-1")
	_, kind := i.Kind(t.Context(), "job")
	if err := errors.Join(groups, owners, owner, history, node, kind); err != nil {
		t.Error(err)
	}

	i = observer(t, strings.Replace(documented(t, "../docs/reference/permissions.md"), "catga.shop.call.node.>", "nothing", 1))
	if _, err := i.State(t.Context()); err == nil || !strings.Contains(err.Error(), "catga.shop.call") {
		t.Errorf("without the permission to ask nodes: %v", err)
	}
}

// The doctor must not pass a cluster whose state it cannot read.
func TestDoctorWithoutTheState(t *testing.T) {
	permissions := strings.Replace(documented(t, "../docs/reference/permissions.md"), "catga.shop.call.node.>", "nothing", 1)
	r, err := observer(t, permissions).Doctor(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(r.Checks, func(c Check) bool { return c.Name == "Cluster state" && c.Level == "bad" }) {
		t.Errorf("the checks are %+v", r.Checks)
	}
}
