package cases_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

var update = flag.Bool("update", false, "rewrite the golden files; lines may be added, but existing names must never change")

// checkGolden compares got with a file in testdata and reports the lines that differ.
func checkGolden(t *testing.T, name string, got []string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		check(t, os.WriteFile(path, []byte(strings.Join(got, "\n")+"\n"), 0o644))
	}
	text, err := os.ReadFile(path)
	check(t, err)
	want := strings.Split(strings.TrimSpace(strings.ReplaceAll(string(text), "\r\n", "\n")), "\n")
	if slices.Equal(got, want) {
		return
	}
	t.Errorf("%s differs in its lines or in their order", path)
	for _, line := range want {
		if !slices.Contains(got, line) {
			t.Errorf("missing: %s", line)
		}
	}
	for _, line := range got {
		if !slices.Contains(want, line) {
			t.Errorf("new (add it with -update): %s", line)
		}
	}
}

func TestPermissionsMatchTheGoldenFile(t *testing.T) {
	var lines []string
	add := func(title string, publish, subscribe []string) {
		for _, subject := range publish {
			lines = append(lines, title+" publish "+subject)
		}
		for _, subject := range subscribe {
			lines = append(lines, title+" subscribe "+subject)
		}
	}
	publish, subscribe := access.Grant("shop", "*", "_INBOX", true, []string{"carts"})
	add("any-node", publish, subscribe)
	publish, subscribe = access.Grant("shop", "web-1", "_INBOX_web-1", false, nil)
	add("one-node", publish, subscribe)
	checkGolden(t, "permissions.golden", lines)
}

type placeOrder struct{}

func (placeOrder) Kind() string { return "order.place" }

type failOrder struct{}

func (failOrder) Kind() string { return "order.fail" }

// TestServerMatchesTheGoldenFile uses every feature that stores something, and compares the streams, consumers, subjects
// and header names that the server has afterwards with those of the first releases.
func TestServerMatchesTheGoldenFile(t *testing.T) {
	ctx := t.Context()
	nc := natstest.Dial(t, natstest.Start(t).URL())
	node, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: "web-1"})
	check(t, err)
	cluster.Handle(node, func(context.Context, *cluster.Msg[placeOrder]) error { return nil })
	cluster.Handle(node, func(context.Context, *cluster.Msg[failOrder]) error { return cluster.Permanent(errors.New("no")) })
	check(t, node.Join(ctx))
	defer node.Close()

	check(t, node.Pause("order.place")) // Its messages stay in their streams.
	for _, to := range []cluster.Target{cluster.Any(), cluster.To("web-1"), cluster.All(), cluster.Key("ann"), cluster.Topic("ann@shop")} {
		check(t, node.Send(ctx, to, placeOrder{}, cluster.ID("1")))
	}
	check(t, node.Send(ctx, cluster.Any(), placeOrder{}, cluster.ID("2"), cluster.After(time.Hour)))
	check(t, node.Schedule(ctx, "yearly", "0 0 1 1 *", placeOrder{}, cluster.SkipIfBusy()))
	check(t, jobs.Start(ctx, node, "3", cluster.Any(), placeOrder{}))
	carts, err := state.Open[int](ctx, node, "carts")
	check(t, err)
	_, err = carts.Update(ctx, "ann@shop", func(n *int) error { *n++; return nil })
	check(t, err)
	check(t, node.Send(ctx, cluster.Any(), failOrder{}))
	natstest.Eventually(t, "the message is a dead letter", func() bool {
		for _, err := range node.DeadLetters().List(ctx, "") {
			return err == nil
		}
		return false
	})

	js, err := jetstream.New(nc)
	check(t, err)
	var lines []string
	for info := range js.ListStreams(ctx).Info() {
		lines = append(lines, describeStream(t, js, info.Config)...)
	}
	slices.Sort(lines)
	checkGolden(t, "server.golden", slices.Compact(lines))
}

func describeStream(t *testing.T, js jetstream.JetStream, cfg jetstream.StreamConfig) []string {
	lines := []string{fmt.Sprintf("%s subjects %v", cfg.Name, cfg.Subjects)}
	if r := cfg.RePublish; r != nil {
		lines = append(lines, fmt.Sprintf("%s republishes %s to %s, headers only: %v", cfg.Name, r.Source, r.Destination, r.HeadersOnly))
	}
	consumers, err := read.Consumers(t.Context(), js.Conn(), cfg.Name)
	check(t, err)
	for _, c := range consumers {
		lines = append(lines, fmt.Sprintf("%s consumer %s %v", cfg.Name, c.Name, slices.Sorted(slices.Values(c.Config.FilterSubjects))))
	}
	for m, err := range read.All(t.Context(), js.Conn(), cfg.Name, read.Query{Seq: 1, NextBySubj: ">"}) {
		check(t, err)
		// Locks, checkpoints, segments of the job index and handled messages come and go.
		if strings.Contains(m.Subject, "catga-locks") || strings.Contains(m.Subject, ".keys.") || strings.Contains(m.Subject, ".index-") ||
			m.Subject == "catga.shop.work.order.fail" {
			continue
		}
		headers := slices.DeleteFunc(slices.Sorted(maps.Keys(m.Header)), func(name string) bool {
			return !strings.HasPrefix(name, "Catga-") && !strings.HasPrefix(name, "Nats-Schedule") && name != "Nats-Msg-Id"
		})
		lines = append(lines, fmt.Sprintf("%s message %s %v", cfg.Name, m.Subject, headers))
	}
	return lines
}
