//go:build long

package released_test

import (
	"context"
	"slices"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMailNoneBesideThePreviousRelease(t *testing.T) {
	t.Parallel()
	program := must(t, tenth.program)
	url := startServer(t, program)

	join := func(id string, want cluster.MailPolicy) *cluster.Node {
		cfg := cluster.Config{Cluster: "shop", Node: id, Mail: cluster.MailNone}
		node := must(t, func() (*cluster.Node, error) { return cluster.New(natstest.Dial(t, url), cfg) })
		t.Cleanup(func() { _ = node.Close() })
		node.HandleRaw("resize", func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) { return cluster.Raw{}, nil })
		if err := node.Join(bounded(t)); err != nil {
			t.Fatal(err)
		}

		if self, _ := node.View().Member(id); self.Mail != want {
			t.Errorf("%s has joined with the policy %q, want %q", id, self.Mail, want)
		}
		return node
	}

	join("before", cluster.MailNone)
	old := start(t, program, spec{ID: "old-pod", URL: url, API: ninthAPI})
	old.await(t, "joined")
	beside := join("beside", cluster.MailKeep)

	s, err := dashboard.Inspect(beside).State(bounded(t))
	if err != nil {
		t.Fatal(err)
	}
	s.Complete(0)
	if !slices.ContainsFunc(s.Findings, func(f dashboard.Finding) bool { return f.Code == "mail_skipped" }) {
		t.Errorf("got the findings %+v, want mail_skipped", s.Findings)
	}

	old.leave(t)
	join("after", cluster.MailNone)
}
