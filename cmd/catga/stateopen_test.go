package main

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// The subjects are those of docs/reference/permissions.md.
func TestStateCommandsWithLeastPrivileges(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	const stream = "KV_catga-state_shop_accounts"
	inbox := []string{"_INBOX.>", "catga.shop.inbox.>", "catga.shop.reg.node.*", "catga.shop.on.*"}
	reader := []string{
		"$SYS.REQ.USER.INFO", "$JS.API.STREAM.INFO.*", "$JS.API.DIRECT.GET.KV_catga_shop", "$JS.API.STREAM.MSG.GET.KV_catga_shop",
		"$JS.API.STREAM.MSG.GET." + stream, "$JS.API.DIRECT.GET." + stream,
	}
	writer := slices.Concat(reader, []string{"$KV.catga-state_shop_accounts.>", "$JS.API.STREAM.MSG.DELETE." + stream})
	owner, err := cluster.Permissions(cluster.Config{Cluster: "shop"}, "accounts")
	if err != nil {
		t.Fatal(err)
	}

	srv, err := embedded.Start(t.Context(), embedded.Config{Addr: "127.0.0.1:0", Users: []embedded.User{
		{Name: "service", Password: "p"},
		{Name: "reader", Password: "p", Publish: reader, Subscribe: inbox},
		{Name: "writer", Password: "p", Publish: writer, Subscribe: inbox},
		{Name: "owner", Password: "p", Publish: owner.Publish, Subscribe: owner.Subscribe},
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	nc, err := cluster.Dial(t.Context(), srv.ClientURL(), nats.UserInfo("service", "p"))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		user string
		args []string
		code int
		want string
	}{
		{"writer", []string{"import", "accounts", "-", "--create"}, exitFailed, "STREAM.CREATE"},
		{"owner", []string{"import", "accounts", "-", "--create"}, 0, "Imported 2 "},
		{"writer", []string{"set", "accounts", "ann", "3", "-y", "--ttl", "1h"}, exitFailed, "STREAM.UPDATE"},
		{"owner", []string{"set", "accounts", "ann", "3", "-y", "--ttl", "1h"}, 0, "Stored"},
		{"writer", []string{"set", "accounts", "ann", "4", "-y"}, 0, "Stored"},
		{"writer", []string{"rm", "accounts", "bob", "-y"}, 0, "Deleted"},
		{"reader", []string{"import", "accounts", "-"}, exitFailed, `\$KV\.`},
		{"writer", []string{"import", "accounts", "-", "--overwrite", "-y"}, 0, "Imported 2 "},
		{"reader", []string{"rm", "accounts", "bob", "-y"}, exitFailed, `\$KV\.`},
		{"reader", []string{"export", "accounts"}, 0, `"bob"`},
	} {
		login := []string{"-s", srv.ClientURL(), "--cluster", "shop", "--user", c.user, "--password", "p"}
		r := catga(t.Context(), `{"key":"ann","value":1} {"key":"bob","value":2}`, slices.Concat([]string{"state"}, c.args, login)...)
		if r.code != c.code || !matches(c.want, r.out+r.err) {
			t.Errorf("%s runs %v: got %+v, want exit code %d and %q", c.user, c.args, r, c.code, c.want)
		}
	}
}
