package msgstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// Contents lists the mailboxes and work queues that hold messages, including handled ones that are not purged yet.
type Contents struct {
	Mailboxes map[string]bool // per node, whether a selector routed some of the messages to it
	Work      map[string]bool // the kinds with a non-empty work queue
}

// Contents scans MAIL and WORK for subjects that hold messages.
func (s *Store) Contents(ctx context.Context) (Contents, error) {
	out := Contents{Mailboxes: map[string]bool{}, Work: map[string]bool{}}
	for _, stream := range []string{Mail, Work} {
		i, err := read.Info(ctx, s.JS, s.Stream(stream), ">")
		if err != nil {
			return out, fmt.Errorf("list the subjects of %s: %w", stream, err)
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

// HasWorkConsumer reports whether some node has handled the kind, which is the case if the kind's work-queue consumer exists.
func (s *Store) HasWorkConsumer(ctx context.Context, kind string) (bool, error) {
	err := natsio.Retry(ctx, s.NC, func(ctx context.Context) error {
		_, err := read.Consumer(ctx, s.JS, s.Stream(Work), s.Naming.WorkConsumer(kind))
		if errors.Is(err, jetstream.ErrConsumerNotFound) && s.Naming == wire.ClassicNaming && len(s.Kinds) == 0 {
			// A pure sender may have started before the first handler chose the scheme.
			_, err = read.Consumer(ctx, s.JS, s.Stream(Work), wire.PortableNaming.WorkConsumer(kind))
		}
		return err
	})
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		return false, nil
	}
	return err == nil, err
}
