package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
)

func newQueue(t *target) *cobra.Command {
	c := newQueueLs(t)
	c.Use, c.Short = "queue", "List, show, run, drop and purge queued messages"
	c.Long = `Finds and manages the durable messages that are queued, delayed or waiting for a retry. "catga queue" is short for
"catga queue ls". The other subcommands take the REF that the list prints. Events are searched only with
--group, or with the kind of a subscription.`
	c.Example = `  catga queue --kind email.send --lane org-17
  catga queue --key order-17
  catga queue --group billing --state retrying
  catga queue run REF
  catga queue purge --kind email.send --header Campaign=spring`
	c.AddCommand(newQueueLs(t), newQueueShow(t), newQueueRun(t), newQueueDrop(t), newQueueDeadLetter(t), newQueuePurge(t))
	return c
}

// queueFilter holds the flags that select queued messages.
type queueFilter struct {
	cluster.QueuedFilter
	headers []string
}

func (f *queueFilter) addFlags(t *target, c *cobra.Command) {
	flags := c.Flags()
	flags.StringVar(&f.Kind, "kind", "", "select only messages of this kind")
	flags.StringVar(&f.Group, "group", "", "select only the events that wait for this consumer group")
	flags.StringVar(&f.Key, "key", "", "select only messages with this ordering key")
	flags.StringVar(&f.Lane, "lane", "", "select only messages in this lane")
	flags.StringVar(&f.Node, "node", "", "select only messages in the mailbox of this node")
	flags.StringVar(&f.ID, "id", "", "select only messages with this ID")
	flags.StringVar((*string)(&f.State), "state", "", "select only messages that are ready, delayed or retrying")
	flags.StringArrayVar(&f.headers, "header", nil, "select only messages with the header `NAME=VALUE`; may be repeated")
	t.completeFlag(c, "kind", kindCompletions)
	t.completeFlag(c, "node", nodeCompletions)
}

func (f *queueFilter) parse(c *cobra.Command) (cluster.QueuedFilter, error) {
	filter := f.QueuedFilter
	if err := rejectEmptyFlags(c.Flags(), "kind", "group", "key", "lane", "node", "id", "state", "header", "cursor"); err != nil {
		return filter, err
	}
	if err := rejectInvalidUTF8(c.Flags(), "key", "lane", "id", "header"); err != nil {
		return filter, err
	}
	filter.Header = map[string]string{}
	for _, header := range f.headers {
		name, value, ok := strings.Cut(header, "=")
		if !ok || name == "" {
			return filter, fmt.Errorf("--header %s is incomplete: use NAME=VALUE", header)
		}
		name = strings.ToLower(name)
		if previous, repeated := filter.Header[name]; repeated && previous != value {
			return filter, fmt.Errorf("--header %s is given with two values", name)
		}
		filter.Header[name] = value
	}
	return filter, nil
}

// reportProgress makes a search show its progress on a terminal, and returns a function that clears that line.
func (t *target) reportProgress(c *cobra.Command, f *cluster.QueuedFilter, resumeAt *string) (clearLine func()) {
	show := newProgressLine(c, t.json)
	f.Progress = func(p cluster.QueuedProgress) {
		*resumeAt = p.Cursor
		show(fmt.Sprintf("Searched %s, found %s", formatPlural(p.Scanned, "message"), cmp.Or(formatCount(p.Matched), "0")))
	}
	return func() { show("") }
}

func newQueueLs(t *target) *cobra.Command {
	var f queueFilter
	c := &cobra.Command{
		Use: "ls", Short: "List queued, delayed and retrying messages", Args: cobra.NoArgs,
		Long: `Lists the waiting messages that match all flags, oldest first within each queue. A long search shows its progress on a
terminal. Ctrl-C stops it, and prints the messages found so far with a cursor to continue from.`,
		RunE: func(c *cobra.Command, _ []string) error {
			filter, err := f.parse(c)
			if err != nil {
				return err
			}
			if filter.Limit <= 0 {
				return errors.New("--limit must be positive")
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				page, err := t.findQueued(c, n, filter)
				if err != nil && page.Next == "" {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return errors.Join(p.printJSON(page), err)
				}
				p.printQueued(page, t.now())
				return err
			})
		},
	}
	f.addFlags(t, c)
	c.Flags().IntVar(&f.Limit, "limit", 50, "list at most this many messages")
	c.Flags().StringVar(&f.Cursor, "cursor", "", "continue a list at the cursor that it has printed")
	return c
}

// queuedPage is the JSON form of a list of queued messages.
type queuedPage struct {
	Messages []queuedDocument `json:"messages"`
	Next     string           `json:"next,omitempty"`
}

// queuedDocument is the JSON form of a queued message. A list omits the body.
type queuedDocument struct {
	Ref      string              `json:"ref"`
	State    cluster.QueuedState `json:"state"`
	Kind     string              `json:"kind"`
	Group    string              `json:"group,omitempty"`
	Event    string              `json:"event,omitempty"`
	ID       string              `json:"id"`
	Key      string              `json:"key,omitempty"`
	Lane     string              `json:"lane,omitempty"`
	Node     string              `json:"node,omitempty"`
	From     string              `json:"from"`
	Failures int                 `json:"failures"`
	Sent     time.Time           `json:"sent"`
	Due      time.Time           `json:"due,omitzero"`
	Header   nats.Header         `json:"header,omitempty"`
	Body     any                 `json:"body,omitempty"`
}

func toQueuedDocument(m cluster.QueuedMessage) queuedDocument {
	d := queuedDocument{
		Ref: m.Ref, State: m.State, Kind: m.Kind, Group: m.Group, ID: m.ID, Key: m.Key, Lane: m.Lane, Node: m.Node, From: m.From,
		Failures: m.Failures, Sent: m.Sent.UTC(), Due: m.Due.UTC(), Header: m.Header,
	}
	if m.Group != "" {
		d.Event = m.Message.Name
	}
	return d
}

// findQueued collects one page. After an error, it also returns what it has found.
func (t *target) findQueued(c *cobra.Command, n *cluster.Node, f cluster.QueuedFilter) (queuedPage, error) {
	page := queuedPage{Messages: []queuedDocument{}}
	defer t.reportProgress(c, &f, &page.Next)()
	for m, err := range n.Queued().Find(c.Context(), f) {
		if err != nil {
			return page, err
		}
		page.Messages, page.Next = append(page.Messages, toQueuedDocument(m)), m.Ref
		if len(page.Messages) == f.Limit {
			return page, nil
		}
	}
	page.Next = ""
	return page, nil
}

func (p printer) printQueued(page queuedPage, now time.Time) {
	var rows [][]string
	for _, m := range page.Messages {
		rows = append(rows, []string{
			m.Ref, sanitize(m.Kind), shortenCell(sanitize(m.ID)), shortenCell(describeTarget(m.Key, m.Lane, m.Node)), string(m.State),
			formatCount(m.Failures), formatRelative(m.Sent, now), formatRelative(m.Due, now),
		})
	}
	if len(rows) > 0 {
		p.printTable([]string{"<REF", "<KIND", "<ID", "<TO", "<STATE", "FAILURES", "SENT", "DUE"}, rows)
	} else {
		p.printLine("%s", "No queued messages found.")
	}
	if page.Next != "" {
		p.printLine("%s", p.dim("For more, repeat the command with --cursor "+page.Next))
	}
}

// describeTarget names the key, lane or mailbox of a message. It is blank for a work queue.
func describeTarget(key, lane, node string) string {
	switch {
	case key != "":
		return "key " + sanitize(key)
	case lane != "":
		return "lane " + sanitize(lane)
	case node != "":
		return "node " + sanitize(node)
	}
	return ""
}

func newQueueShow(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "show REF", Short: "Show the headers and body of a queued message",
		Args: cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				m, err := n.Queued().Get(c.Context(), args[0])
				if err != nil {
					return err
				}
				p, d, now := newPrinter(c.OutOrStdout()), toQueuedDocument(m), t.now()
				if t.json {
					d.Body = toReplyDocument(m.Message.Data)
					return p.printJSON(d)
				}
				p.printLine("%s  %s  %s  %s", sanitize(m.Kind), sanitize(m.ID), m.State, describeTarget(m.Key, m.Lane, m.Node))
				if d.Event != "" {
					p.printLine("  event %s for the group %s", sanitize(d.Event), sanitize(d.Group))
				}
				p.printLine("  sent %s by %s", formatRelative(m.Sent, now), cmp.Or(sanitize(m.From), "a NATS client"))
				if !m.Due.IsZero() {
					p.printLine("  due %s, after %s", formatRelative(m.Due, now), formatPlural(m.Failures, "failure"))
				}
				for _, name := range slices.Sorted(maps.Keys(m.Header)) {
					p.printLine("  %s: %s", sanitize(name), sanitize(strings.Join(m.Header[name], ", ")))
				}
				p.printText("\n"+string(m.Message.Data), p.plain)
				return nil
			})
		},
	}
}
