package main

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/internal/inspect/statestores"
)

// maxLifetime is the limit of state.TTL.
const maxLifetime = 36525 * 24 * time.Hour

func newStateSet(t *target) *cobra.Command {
	var edit keyEdit
	c := &cobra.Command{
		Use: "set STORE KEY JSON|-", Short: "Create or replace the value of a key", Args: storeAndKeyArgs(3),
		Long: `Stores the JSON argument, or standard input if the argument is -, as the whole value of a key. The old value need not
be valid JSON. The command does not know the Go type of the store, so a service may be unable to decode a wrong value.

The key keeps its expiry unless you pass --ttl or --permanent, and a message that state.By has applied is not applied
again. "catga state get -o json" prints the revision for --if-revision. Put -- before a negative number.`,
		Example: `  catga state set accounts ann '{"Cents":500}'
  catga state set accounts ann - --if-revision 17 --yes < ann.json
  catga state set sessions 4f2a '"ann"' --ttl 30m`,
		ValidArgsFunction: t.completeArgs(false, storeCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("ttl") && (edit.ttl <= 0 || edit.ttl > maxLifetime) {
				return errors.New("--ttl must be positive, and at most 100 years")
			}

			value, err := readJSONArgument(c, "value", args[2])
			if err != nil {
				return err
			}
			edit.value = normalizeValue(value)

			if err := edit.run(t, c, args[0], args[1]); err != nil {
				return err
			}
			return t.printSuccess(c, "Stored.")
		},
	}
	edit.addFlags(c)
	c.Flags().Var((*durationValue)(&edit.ttl), "ttl", "make the value expire after this long, such as 30m or 7d")
	c.Flags().BoolVar(&edit.isPermanent, "permanent", false, "remove the expiry of the key")
	c.MarkFlagsMutuallyExclusive("ttl", "permanent")
	return c
}

// keyEdit is the change that "state set" or "state rm" makes.
type keyEdit struct {
	value       []byte // nil to delete the key
	ttl         time.Duration
	isPermanent bool
	revision    *uint64 // if set, the revision that the key must have
	yes         bool
}

func (e *keyEdit) addFlags(c *cobra.Command) {
	c.Flags().BoolVarP(&e.yes, "yes", "y", false, "do not ask for confirmation")
	c.Flags().Func("if-revision", "fail unless the key has this `revision`; 0 means that it has no value", func(s string) error {
		revision, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			return errors.New(`use the revision that "catga state get -o json" has printed`)
		}
		e.revision = &revision
		return nil
	})
}

func (e *keyEdit) run(t *target, c *cobra.Command, store, key string) error {
	return t.withStore(c.Context(), store, false, func(s openedStore) error {
		if !e.yes {
			if err := e.confirmChange(c, s, key); err != nil {
				return err
			}
		}

		err := s.Edit(c.Context(), []string{key}, func(old []statestores.Entry, now time.Time) ([]*statestores.Change, error) {
			change, err := e.planChange(old[0], now)
			return []*statestores.Change{change}, err
		})
		return wrapKeyError(store, key, err)
	})
}

// confirmChange shows the current value, and makes the edit conditional on it, because the answer applies to no other.
func (e *keyEdit) confirmChange(c *cobra.Command, s openedStore, key string) error {
	var current statestores.Entry
	err := s.Edit(c.Context(), []string{key}, func(old []statestores.Entry, now time.Time) ([]*statestores.Change, error) {
		current = old[0]
		_, err := e.planChange(current, now)
		return nil, err
	})
	if err != nil {
		return wrapKeyError(s.name, key, err)
	}
	e.revision = &current.Revision

	value := shortenCell(sanitize(string(current.Value)))
	switch {
	case current.Revision == 0:
		return confirm(c, fmt.Sprintf("Create the key %.200q in %s?", key, s))
	case e.value == nil:
		return confirm(c, fmt.Sprintf("Delete the value %s of %.200q in %s permanently?", value, key, s))
	}
	return confirm(c, fmt.Sprintf("Replace the value %s of %.200q in %s?", value, key, s))
}

func (e *keyEdit) planChange(old statestores.Entry, now time.Time) (*statestores.Change, error) {
	switch {
	case e.value == nil && old.Revision == 0:
		return nil, statestores.ErrNoKey
	case e.revision != nil && *e.revision != old.Revision:
		return nil, fmt.Errorf("the key has %s, but %s was expected, so nothing was changed: read it again",
			describeRevision(old.Revision), describeRevision(*e.revision))
	case e.value == nil, e.isPermanent:
		return &statestores.Change{Value: e.value}, nil
	case e.ttl > 0:
		return &statestores.Change{Value: e.value, Expires: now.Add(e.ttl)}, nil
	}
	return &statestores.Change{Value: e.value, Expires: old.Expires}, nil
}

func describeRevision(revision uint64) string {
	if revision == 0 {
		return "no value"
	}
	return fmt.Sprint("revision ", revision)
}

func wrapKeyError(store, key string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("change %.200q in state store %s: %w", key, store, err)
}
