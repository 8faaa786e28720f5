package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestSuggestedCommandsKeepTheConnectionButNoSecret(t *testing.T) {
	for _, c := range []struct{ flags, line, want, secrets string }{
		{"", "catga nodes", "catga nodes", ""},
		{"-s nats://a:1 --cluster shop", "# catga nodes", "# catga nodes", ""},
		{"-s nats://a:1 --cluster shop", "catga nodes", "catga nodes --server nats://a:1 --cluster shop", ""},
		{"-s tls://hush@a:1,hush@b:1", "catga nodes", "catga nodes --server tls://a:1,nats://b:1", "NATS_TOKEN"},
		{"--user ana --password hush", "catga nodes", "catga nodes --user ana", "NATS_PASSWORD"},
		{"--creds it's.creds", "catga jobs show -- -1", `catga jobs show --creds 'it'\''s.creds' -- -1`, ""},
		{"--context prod", "catga jobs show 'a -- b'", "catga jobs show 'a -- b' --context prod", ""},
		{"--creds a.creds -s a:1", "catga remove m3 --user operator", "catga remove m3 --user operator --server a:1", ""},
	} {
		root, target := newRoot(), &target{}
		root.ResetFlags()
		target.addFlags(root)
		if err := root.PersistentFlags().Parse(strings.Fields(c.flags)); err != nil {
			t.Fatal(err)
		}
		completer := target.newCommandCompleter()
		if got := completer.complete(c.line); got != c.want || strings.Join(completer.secrets, " ") != c.secrets {
			t.Errorf("%+v: got %q and %q", c, got, completer.secrets)
		}
	}
}

// runSuggestions runs each command in the output of doctor as a shell would, and confirms its question. It returns the
// commands without their flags.
func runSuggestions(t *testing.T, output string) (ran []string) {
	t.Helper()
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(line)
		if !strings.HasPrefix(line, "catga ") {
			continue
		}
		words, err := exec.CommandContext(t.Context(), "sh", "-c", `catga() { printf '%s\0' "$@"; }; `+line).Output()
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if r := catga(t.Context(), "y\n", strings.Split(strings.TrimSuffix(string(words), "\x00"), "\x00")...); r.code != 0 {
			t.Errorf("%s: exit code %d:\n%s%s", line, r.code, r.out, r.err)
		}
		command, _, _ := strings.Cut(line, " --")
		ran = append(ran, command)
	}
	return ran
}

type trip struct{ Fault string }

func (trip) Kind() string { return "trip" }

type paid struct{}

func (paid) Kind() string { return "order.paid" }

type sync17 struct{}

func (sync17) Kind() string { return "account.sync" }

var errBank = errors.New("the bank is down")

func runTrip(ctx context.Context, m *cluster.Msg[trip]) (bool, error) {
	switch m.Body.Fault {
	case "undo":
		jobs.Undo(ctx, "refund", func(context.Context) error { return errBank })
		return false, cluster.Permanent(errors.New("sold out"))
	case "step":
		return jobs.TryStep(ctx, "book", cluster.RetryPolicy{}, func(context.Context) (bool, error) { return false, errBank })
	}
	return jobs.AwaitSignal[bool](ctx, "approval", time.Hour)
}

// causeTrouble causes findings about nodes, pauses, keys, streams, dead letters, events and jobs, with awkward names.
func (s *shop) causeTrouble(t *testing.T) {
	t.Helper()
	ctx := t.Context()
	n, err := cluster.New(natstest.Dial(t, s.url), cluster.Config{Cluster: "shop", Node: "trips-1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	jobs.Handle(n, runTrip)
	cluster.Handle(n, func(context.Context, *cluster.Msg[sync17]) error { return errBank })
	cluster.Subscribe(n, "billing", func(context.Context, *cluster.Msg[paid]) error { return errBank })
	cluster.Lead(n, "payouts", func(context.Context, cluster.Term) error { return errBank })
	errs := []error{
		n.Join(ctx),
		jobs.Start(ctx, n, "-it's $HOME", cluster.Any(), trip{"undo"}),
		jobs.Start(ctx, n, "trip 2", cluster.Any(), trip{"step"}),
		n.Publish(ctx, paid{}, cluster.ID("pay;ment")),
		n.Send(ctx, cluster.Any(), job{"fail: no stock"}),
		n.PauseKind(ctx, "price.get"),
	}
	for i := range 3 {
		id := fmt.Sprint("waiting-", i)
		errs = append(errs, jobs.Start(ctx, n, id, cluster.Any(), trip{}), jobs.Signal(ctx, n, id, "approved", true),
			n.Send(ctx, cluster.Key("account *"), sync17{}))
	}
	_, err = n.Streams().Update(ctx, "later", cluster.StreamLimits{MaxBytes: 8 << 20})
	for range 7 {
		errs = append(errs, n.Send(ctx, cluster.Any(), job{strings.Repeat("x", 500<<10)}, cluster.After(time.Hour)))
	}
	if err := errors.Join(append(errs, err)...); err != nil {
		t.Fatal(err)
	}
	close(s.free)
	s.conns["orders-2"].Close()
}

func TestCommandsOfDoctorWorkAsPrinted(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	s := newShop(t)
	s.causeTrouble(t)
	time.Sleep(20 * time.Second) // No failure is a finding sooner.
	for _, title := range []string{"An undo of trip", "A step of trip", "An event of billing", "get a signal that none waits for"} {
		s.eventually(t, title, "status")
	}
	ran := runSuggestions(t, s.want(t, exitFound, ``, "doctor", "--cluster", "shop").out)
	for _, want := range []string{
		"catga retire orders-2", "catga resume price.get", "catga queue", "catga dead replay ", "catga streams set ", "catga owners",
		"catga jobs skip-undo", "catga jobs retry 'trip 2'", "catga jobs cancel 'trip 2'", "catga jobs show waiting-",
	} {
		if !slices.ContainsFunc(ran, func(command string) bool { return strings.HasPrefix(command, want) }) {
			t.Errorf("%q is not among %q", want, ran)
		}
	}
}
