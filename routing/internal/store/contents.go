package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/streams"
	"github.com/catga/catga-go/internal/wire"
)

// Contents says for whom there are messages. Some of them may have just been handled.
type Contents struct {
	Mailboxes map[string]bool // by node: whether a selector chose it for some of the messages
	Work      map[string]bool // kinds of shared work
}

// Contents lists for whom there are messages.
func (s *Store) Contents(ctx context.Context) (Contents, error) {
	out := Contents{Mailboxes: map[string]bool{}, Work: map[string]bool{}}
	for _, stream := range []string{Mail, Work} {
		i, err := streams.Info(ctx, s.JS, s.Stream(stream), ">")
		if err != nil {
			return out, fmt.Errorf("list what is stored in %s: %w", stream, err)
		}
		for subject := range i.State.Subjects {
			to, kind := wire.ParseDestination(s.names.Relative(subject))
			if node, ok := to.ToNode(); ok {
				out.Mailboxes[node] = out.Mailboxes[node] || to.IsChosen()
			} else {
				out.Work[kind] = true
			}
		}
	}
	return out, nil
}

// Known returns whether a node has ever handled the kind: then there is a consumer for it.
func (s *Store) Known(ctx context.Context, kind string) (bool, error) {
	err := streams.Patiently(ctx, func(ctx context.Context) error {
		_, err := streams.Consumer(ctx, s.JS, s.Stream(Work), s.Naming.WorkConsumer(kind))
		return err
	})
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		return false, nil
	}
	return err == nil, err
}
