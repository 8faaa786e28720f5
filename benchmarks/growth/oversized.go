package growth

import (
	"context"
	"fmt"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// maxErrorLength is the longest error that still counts as not quoting its input.
const maxErrorLength = 4096

var oversizedOperations = []operation{{
	name: "oversized", size: 20_000, minSize: 1100, unit: "kB", run: measureOversized,
	note: "refuse an oversized body, value, key, ID, header, name, selector and spec, each with a short error",
}}

func measureOversized(ctx context.Context, t *trial) error {
	client, err := startService(ctx, t, 1, registerEcho)
	if err != nil {
		return err
	}
	member, err := t.join(ctx, "member", nil)
	if err != nil {
		return err
	}
	store, err := state.Open[string](ctx, client, "texts")
	if err != nil {
		return err
	}
	update := func(key, value string) error {
		_, err := store.Update(ctx, key, func(stored *string) error {
			*stored = value
			return nil
		})
		return err
	}
	huge, anyNode, small := strings.Repeat("x", t.size*1000), cluster.Any(), newItem(0)
	large := item{Padding: huge}
	attempts := []struct {
		input string
		try   func() error
	}{
		{"message", func() error { return client.Send(ctx, anyNode, large) }},
		{"batch", func() error { return client.SendBatch(ctx, anyNode, []cluster.Message{large}) }},
		{"request", func() error { _, err := cluster.Call(ctx, client, anyNode, large); return err }},
		{"kind", func() error { return client.Send(ctx, anyNode, cluster.Raw{Name: huge}) }},
		{"key", func() error { return client.Send(ctx, cluster.Key(huge), small) }},
		{"node ID", func() error { return client.Send(ctx, cluster.To(huge), small) }},
		{"selector", func() error { return client.Send(ctx, cluster.Any(cluster.Where(huge)), small) }},
		{"message ID", func() error { return client.Send(ctx, anyNode, small, cluster.ID(huge)) }},
		{"header", func() error { return client.Send(ctx, anyNode, small, cluster.Header("Note", huge)) }},
		{"schedule name", func() error { return client.Schedule(ctx, huge, "@daily", small) }},
		{"schedule spec", func() error { return client.Schedule(ctx, "nightly", huge, small) }},
		{"job", func() error { return jobs.Start(ctx, client, "job", anyNode, large) }},
		{"job ID", func() error { return jobs.Start(ctx, client, huge, anyNode, small) }},
		{"state key", func() error { return update(huge, "") }},
		{"state value", func() error { return update("key", huge) }},
		{"metadata", func() error { return member.SetMetadata(ctx, map[string]string{"note": huge}) }},
		{"lock name", func() error {
			return member.Lock(ctx, huge, func(context.Context, cluster.Term) error { return nil })
		}},
	}
	var problems []string
	err = t.measure(func() error {
		for _, attempt := range attempts {
			if err := attempt.try(); err == nil {
				problems = append(problems, attempt.input+" was accepted")
			} else if length := len(err.Error()); length > maxErrorLength {
				problems = append(problems, fmt.Sprintf("error for %s has %d bytes", attempt.input, length))
			}
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	if len(problems) > 0 {
		return fmt.Errorf("oversized input: %s", strings.Join(problems, "; "))
	}
	return client.Send(ctx, anyNode, small) // the connection has survived
}
