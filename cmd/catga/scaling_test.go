package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestSurplusAndMissingServersAreNamed(t *testing.T) {
	natstest.Scenario(t)
	addrs := natstest.Addrs(t, 4)
	serve := func(name string, args ...string) *background {
		common := []string{"serve", "--name", name, "--addr", "127.0.0.1:0", "--dir", t.TempDir(), "--sync-every", "1m", "--operator-password", "secret"}
		return begin(t, append(common, args...)...)
	}
	peers := fmt.Sprintf("--peers=m1=%s,m2=%s,m3=%s", addrs[0], addrs[1], addrs[2])
	m1, m2, m3 := serve("m1", peers), serve("m2", peers), serve("m3", peers)
	url := m1.until(t, ready)
	m2.until(t, ready)
	m3.until(t, ready)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	join := func(name string) {
		t.Helper()
		node, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop", Node: name})
		if err == nil {
			err = node.Join(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = node.Leave(context.WithoutCancel(ctx)) })
	}
	expect := func(command, text string) {
		t.Helper()
		(&shop{url: url}).eventually(t, regexp.QuoteMeta(text), command, "--output=json")
	}
	remove := func(b *background, name string) {
		t.Helper()
		b.stop()
		if r := catga(ctx, "", "remove", name, "--yes", "--server", strings.Replace(url, "//", "//operator:secret@", 1)); r.code != 0 {
			t.Fatalf("%+v", r)
		}
	}
	join("first")

	extra := serve("a", "--peer-addr", addrs[3], "--peers", strings.Join(addrs[:3], ","))
	extra.until(t, ready)
	expect("doctor", "Surplus: a.")
	remove(extra, "a")

	remove(m3, "m3")
	expect("status", "not running: m3. The cluster would not survive")

	join("second") // This comes last, because a late joiner looks like a restart, which withholds the finding for a minute.
}
