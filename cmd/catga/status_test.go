package main

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/dashboard"
)

func TestAllIsFine(t *testing.T) {
	s := newShop(t)
	s.want(t, 0, `^Everything is fine.\n2 of 2 nodes up`, "status")
	s.want(t, 0, `(?s)ok Connection .*\nok Streams .*\nok Servers +1 NATS server up`, "doctor")
	s.want(t, 0, `orders-1 +up .*\norders-2 +up `, "nodes")
	s.want(t, 0, `orders-1  up(.*\n)+price.get`, "nodes", "orders-1")
	s.want(t, 0, `2 idle kinds not shown`, "work")
	s.want(t, 0, `job .* idle\nprice.get`, "work", "--idle")
	s.want(t, 0, `orders-1(.*\n)orders-2`, "work", "job")
	s.want(t, 0, `Everything is fine`, "top")
	s.want(t, 0, `DISPATCHER +PARTITIONS`, "owners")
	s.want(t, 0, `^orders-. dispatches the key order-17`, "owners", "--key", "order-17")

	if d := document[struct{ Totals dashboard.Totals }](t, s, 0, "status"); d.Totals.Online != 2 {
		t.Errorf("status: %+v", d)
	}
	if d := document[map[string]dashboard.Node](t, s, 0, "nodes"); len(d) != 2 || d["orders-1"].State != "online" {
		t.Errorf("nodes: %+v", d)
	}
	if d := document[dashboard.NodeDetail](t, s, 0, "nodes", "orders-1"); len(d.Kinds) != 2 {
		t.Errorf("nodes orders-1: %+v", d)
	}
	if d := document[map[string]dashboard.Kind](t, s, 0, "work"); d["job"].Nodes != 2 {
		t.Errorf("work: %+v", d)
	}
	if d := document[dashboard.KindDetail](t, s, 0, "work", "job"); len(d.Nodes) != 2 {
		t.Errorf("work job: %+v", d)
	}
	if d := document[dashboard.Owners](t, s, 0, "owners"); d.Keys.Slots == 0 {
		t.Errorf("owners: %+v", d)
	}
	if d := document[dashboard.KeyOwner](t, s, 0, "owners", "--key", "k"); !strings.HasPrefix(d.Node, "orders-") {
		t.Errorf("owners --key: %+v", d)
	}
	if d := document[dashboard.Report](t, s, 0, "doctor"); len(d.Checks) < 5 {
		t.Errorf("doctor: %+v", d)
	}
}

// What needs attention makes the exit code 1, and the doctor names the command that mends it.
func TestTroubleIsFound(t *testing.T) {
	s := newShop(t)
	s.eventually(t, `^job is paused on all nodes that handle it.\n$`, "pause", "job") // again, if a node was late to answer
	s.want(t, 1, `! job is paused(.*\n)+.*catga doctor`, "status")
	s.want(t, 1, `\n    catga resume job --server `, "doctor")
	s.want(t, 0, `orders-2 .*paused`, "work", "job")
	s.eventually(t, `^job is resumed on orders-1, orders-2.\n$`, "resume", "job", "--node", "orders-1,orders-2")
	s.want(t, 0, `Everything is fine`, "status")

	s.conns["orders-2"].Close()
	s.eventually(t, `! orders-2 crashed .* ago\n`, "status")
	s.want(t, 0, `! orders-2 crashed`, "status", "--critical")
	s.want(t, 1, `\n    catga nodes orders-2 --server `, "doctor")
	s.want(t, 0, `orders-2  crashed .* ago`, "nodes")
	s.want(t, 0, `^orders-2  crashed  .* ago`, "nodes", "orders-2")
	if d := document[struct{ Findings []dashboard.Finding }](t, s, 1, "status"); len(d.Findings) != 1 || d.Findings[0].Node != "orders-2" {
		t.Errorf("status: %+v", d)
	}
}

// onWrite does something at the first write.
type onWrite struct{ do func() }

func (w onWrite) Write(p []byte) (int, error) {
	w.do()
	return len(p), nil
}

// Ctrl-C ends top without an error, also while it asks the cluster.
func TestTopEnds(t *testing.T) {
	s := newShop(t)
	t.Setenv("FORCE_COLOR", "1")
	ctx, cancel := context.WithCancel(t.Context())
	var errs bytes.Buffer
	root := newRoot()
	root.SetOut(onWrite{cancel})
	root.SetErr(&errs)
	if code := run(ctx, root, []string{"top", "--server", s.url}); code != 0 || errs.Len() > 0 {
		t.Errorf("exit code %d: %s", code, errs.String())
	}
}

func TestEvents(t *testing.T) {
	s := newShop(t)
	for format, want := range map[string]string{"table": `  orders-1 joined\n`, "json": `"node":"orders-1","text":"joined"}\n`} {
		events := begin(t, "events", "-o", format, "--server", s.url)
		events.until(t, want)
		if code := events.stop(); code != 0 {
			t.Errorf("exit code %d", code)
		}
	}
}

func TestRefused(t *testing.T) {
	s := newShop(t)
	s.want(t, 2, `^catga: unknown command "stauts" for "catga"\n\nDid you mean this\?\n status`, "stauts")
	s.want(t, 2, `^catga: unknown command "nonsense" for "catga dead"`, "dead", "nonsense")
	s.want(t, 2, `^catga: unknown flag: --x`, "status", "--x")
	s.want(t, 2, `use table or json`, "status", "-o", "xml")
	s.want(t, 2, `^catga: Node nobody does not exist.`, "nodes", "nobody")
	s.want(t, 2, `^catga: No node handles nothing`, "work", "nothing")
	s.want(t, 2, `^catga: pause: no handler for nothing`, "pause", "nothing")
	s.want(t, 3, `there is no cluster other`, "status", "--cluster", "other")
	if r := catga(t.Context(), "", "status", "--server", "nats://127.0.0.1:1"); r.code != 3 || !strings.Contains(r.err, "--server") {
		t.Errorf("without a server: %+v", r)
	}
}

func TestOnlyWhatPagesIsCritical(t *testing.T) {
	now := time.Now()
	for f, want := range map[dashboard.Finding]bool{
		{Code: "dead_new", Level: "warn", Since: now.Add(-time.Hour)}:     false,
		{Code: "kind_stuck", Level: "bad", Since: now}:                    true,
		{Code: "server_down", Level: "bad", Since: now.Add(-time.Minute)}: false,
		{Code: "server_down", Level: "bad", Since: now.Add(-time.Hour)}:   true,
	} {
		if got := isCritical(f, now); got != want {
			t.Errorf("isCritical(%s for %v) = %v, want %v", f.Code, now.Sub(f.Since), got, want)
		}
	}
}
