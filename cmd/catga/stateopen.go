package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/stateedit"
	"github.com/catga/catga-go/internal/wire"
)

// openedStore is a state store that a command has opened.
type openedStore struct {
	statestores.Editor
	name string
	node *cluster.Node
}

// String describes the store in a request for confirmation.
func (s openedStore) String() string {
	return fmt.Sprintf("store %s of cluster %s at %s", s.name, s.node.Cluster(), s.node.Conn().ConnectedUrlRedacted())
}

// withStore calls do with a state store. Unless create is set, the error for a missing one wraps statestores.ErrNoStore.
func (t *target) withStore(ctx context.Context, name string, create bool, do func(openedStore) error) error {
	if err := wire.CheckStore(name); err != nil {
		return err
	}

	err := t.withObserver(ctx, func(n *cluster.Node) error {
		s := openedStore{name: name, node: n}
		var err error
		s.Editor, err = stateedit.Open(ctx, n, name, false)
		if errors.Is(err, statestores.ErrNoStore) && create {
			s.Editor, err = stateedit.Open(ctx, n, name, true)
		}
		if err != nil {
			return err
		}
		return do(s)
	})

	// withObserver would replace such an error with a diagnosis, which does not say what has been written.
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, natsio.ErrNoAnswer) {
		return &exitError{exitOffline, fmt.Errorf("%w (NATS has not responded in time: run catga doctor)", err)}
	}
	return err
}

// storeAndKeyArgs accepts count arguments that begin with a store and a key. Unlike noEmptyArgs, it allows a key of spaces.
func storeAndKeyArgs(count int) cobra.PositionalArgs {
	return cobra.MatchAll(cobra.ExactArgs(count), func(c *cobra.Command, args []string) error {
		if err := noEmptyArgs(c, args[:1]); err != nil {
			return err
		}
		_, err := wire.Escape("the key", args[1])
		return err
	})
}

// completeStoreAndFile completes the name of a store, and leaves the second argument to the shell.
func (t *target) completeStoreAndFile(c *cobra.Command, args []string, word string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) == 1 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return t.completeArgs(false, storeCompletions)(c, args, word)
}
