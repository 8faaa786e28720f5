package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

// presenceEventDocument is the JSON form of a change of a directory. The event "synced" has no entry.
type presenceEventDocument struct {
	Event string    `json:"event"`
	At    time.Time `json:"at"`
	*presenceDocument
}

func (t *target) watchPresence(c *cobra.Command, name, prefix string) error {
	return t.withDirectory(c.Context(), name, func(n *cluster.Node, d *rawDirectory) error {
		err := t.awaitEntries(c.Context(), d)
		switch {
		case c.Context().Err() != nil:
			return nil
		case errors.Is(err, cluster.ErrDenied):
			return err
		case err != nil:
			printWarning(c, "%v; still waiting", err)
		}

		owners := readOwnerVersions(n, name)
		warnOfMissingEntries(c, owners)
		if len(owners) == 0 {
			printWarning(c, "no member has the directory %s yet", name)
		}

		var reporter sync.WaitGroup
		defer reporter.Wait()
		ctx, cancel := context.WithCancel(c.Context())
		defer cancel()
		reporter.Go(func() { reportOutages(ctx, c, n) })

		p := newPrinter(c.OutOrStdout())
		for e := range d.Watch(ctx, prefix) {
			if err := p.printPresenceEvent(e, t.now(), t.json); err != nil {
				return err
			}
		}

		if ctx.Err() != nil {
			return nil
		}
		return &exitError{exitOffline, cmp.Or(n.Err(), cluster.ErrClosed)}
	})
}

// reportOutages runs until ctx is done. Without its messages, an outage would look like a directory without changes.
func reportOutages(ctx context.Context, c *cobra.Command, n *cluster.Node) {
	ticks := time.Tick(250 * time.Millisecond)
	wasDown := false
	for {
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}

		status := n.Status()
		isDown := !status.Connected || status.Stale
		switch {
		case isDown && !wasDown:
			printWarning(c, "NATS is unavailable, so the entries may be out of date; retrying")
		case wasDown && !isDown:
			fmt.Fprintln(c.ErrOrStderr(), "catga: NATS is available again")
		}
		wasDown = isDown
	}
}

func (p printer) printPresenceEvent(e presence.Event[json.RawMessage], now time.Time, asJSON bool) error {
	document := presenceEventDocument{Event: strings.ToLower(e.Kind.String()), At: now.UTC()}
	text := document.Event
	if e.Kind != cluster.Synced {
		document.presenceDocument = new(toPresenceDocument(e.Entry))
		text = fmt.Sprintf("%-7s  %s  %s  %s", document.Event, sanitize(e.Key), formatEntryOwner(e.Entry), sanitize(string(e.Value)))
	}

	if asJSON {
		return p.printJSONLine(document)
	}
	_, err := fmt.Fprintf(p, "%s  %s\n", now.Local().Format(time.DateTime), text)
	return err
}
