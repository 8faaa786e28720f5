package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/jobs"
)

func TestOnlyJoinedErrorsGetLines(t *testing.T) {
	first, second := errors.New("a\nb"), errors.New("c")
	for want, err := range map[string]error{
		"a b":          first,
		"call: a b\nc": fmt.Errorf("call: %w", errors.Join(first, nil, second)),
		"a b: c":       fmt.Errorf("%w: %w", first, second),
		"a b (x)\nc":   errors.Join(fmt.Errorf("%w (x)", first), second),
	} {
		if got := confineLines(err); got.Error() != want || !errors.Is(got, first) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestErrorOfAHandlerForgesNoLine(t *testing.T) {
	s := newShop(t)
	n, err := cluster.New(natstest.Dial(t, s.url), cluster.Config{Cluster: "shop", Node: "trips-1"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.Close() }()
	rejection := &cluster.HandlerError{Code: 409, Message: "sold out\nforged\r\nforged\u2028forged"}
	jobs.Handle(n, func(ctx context.Context, _ *cluster.Msg[trip]) (bool, error) {
		return jobs.Step(ctx, "book", func(context.Context) (bool, error) { return false, rejection })
	})
	cluster.Handle(n, func(context.Context, *cluster.Msg[paid]) error { return cluster.Permanent(rejection) })
	ctx := t.Context()
	if err := errors.Join(n.Join(ctx), jobs.Start(ctx, n, "trip-1", cluster.Any(), trip{}), n.Send(ctx, cluster.Any(), paid{})); err != nil {
		t.Fatal(err)
	}
	s.eventually(t, `trip-1 +trip +failed .* step book: sold out`, "jobs")
	s.want(t, 0, `failed in +book\n`, "jobs", "show", "trip-1")
	s.eventually(t, `sold out`, "dead")
	for _, command := range []string{
		"call order.paid", "call order.paid --all", "jobs retry trip-1", "jobs signal trip-1 a", "jobs push trip-1 a 1",
		"jobs cancel trip-1 --yes", "jobs show trip-1", "jobs", "dead", "dead show 1", "status", "doctor",
	} {
		if r := s.run(t, strings.Fields(command)...); matches(`(?m)(^|\r|\x{2028})forged`, r.out+r.err) {
			t.Errorf("catga %s prints\n%s%s", command, r.out, r.err)
		}
	}
	s.want(t, exitFailed, `sold out forged +forged forged`, "call", "order.paid")
}
