package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
)

// readMessage returns the message of a command: its JSON argument, or standard input if the argument is "-".
func readMessage(c *cobra.Command, kind string, args []string) (cluster.Raw, error) {
	data := []byte("{}")
	if len(args) > 0 {
		data = []byte(args[0])
	}
	if string(data) == "-" {
		var err error
		if data, err = io.ReadAll(c.InOrStdin()); err != nil {
			return cluster.Raw{}, err
		}
	}
	if !json.Valid(data) {
		return cluster.Raw{}, fmt.Errorf("the message is no JSON: %.100s", data)
	}
	return cluster.Raw{Name: kind, Data: data}, nil
}

func newCall(t *target) *cobra.Command {
	node, all := "", false
	c := &cobra.Command{
		Use: "call KIND [JSON|-]", Short: "Call a handler (RPC) and print its reply", Args: cobra.RangeArgs(1, 2),
		Long: `Sends a request and prints the handler's reply. By default, any one node that handles the kind replies.
The message is the JSON argument, standard input if the argument is -, or {} if there is no argument.`,
		Example: `  catga call price.get '{"SKU":"a"}'
  catga call price.get --node prices-1 - <request.json
  catga call cache.size --all`,
		ValidArgsFunction: t.completeArgs(false, kindCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			m, err := readMessage(c, args[0], args[1:])
			if err != nil {
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				p := newPrinter(c.OutOrStdout())
				if all {
					answers := map[string]any{}
					var failed []error
					for a, err := range n.GatherRaw(c.Context(), cluster.All(), m) {
						if err != nil {
							failed = append(failed, err)
							continue
						}
						answers[a.Node] = string(a.Body.Data)
						if json.Valid(a.Body.Data) {
							answers[a.Node] = json.RawMessage(a.Body.Data)
						}
					}
					if t.json {
						return errors.Join(append(failed, p.printJSON(answers))...)
					}
					for _, id := range slices.Sorted(maps.Keys(answers)) {
						p.printLine("%s  %s", id, sanitize(fmt.Sprintf("%s", answers[id])))
					}
					return errors.Join(failed...)
				}
				to := cluster.Any()
				if node != "" {
					to = cluster.To(node)
				}
				answer, err := n.CallRaw(c.Context(), to, m)
				if err != nil {
					return err
				}
				switch {
				case json.Valid(answer.Data):
					return p.printJSONLine(json.RawMessage(answer.Data))
				case isTerminal(p.Writer):
					p.printText(string(answer.Data), p.plain)
					return nil
				}
				_, err = p.Write(answer.Data)
				return err
			})
		},
	}
	c.Flags().StringVar(&node, "node", "", "call this node")
	c.Flags().BoolVar(&all, "all", false, "call all nodes that handle the kind")
	c.MarkFlagsMutuallyExclusive("node", "all")
	t.completeFlag(c, "node", nodeCompletions)
	return c
}

func newSend(t *target) *cobra.Command {
	node, key, id, all, after := "", "", "", false, time.Duration(0)
	c := &cobra.Command{
		Use: "send KIND [JSON|-]", Short: "Send a durable message", Args: cobra.RangeArgs(1, 2),
		Long: `Sends a durable message and returns once NATS has stored it. By default, it goes to the work queue of its kind.
If the handler fails permanently, the message becomes a dead letter; see "catga dead".
The message is the JSON argument, standard input if the argument is -, or {} if there is no argument.`,
		Example: `  catga send invoice.render '{"Order":17}'
  catga send invoice.render '{"Order":17}' --after 5m --id order-17
  catga send cache.clear --all`,
		ValidArgsFunction: t.completeArgs(false, kindCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			m, err := readMessage(c, args[0], args[1:])
			if err != nil {
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				var to cluster.Target = cluster.Any()
				switch {
				case node != "":
					to = cluster.To(node)
				case all:
					to = cluster.All()
				case key != "":
					to = cluster.Key(key)
				}
				opts := []cluster.SendOption{cluster.ID(id)}
				if after > 0 {
					opts = append(opts, cluster.After(after))
				}
				if err := n.Send(c.Context(), to, m, opts...); err != nil {
					return err
				}
				return t.printSuccess(c, "Stored.")
			})
		},
	}
	f := c.Flags()
	f.StringVar(&node, "node", "", "send it to this node")
	f.StringVar(&key, "key", "", "ordering key: messages with the same key are handled sequentially")
	f.BoolVar(&all, "all", false, "send it to all nodes that handle the kind")
	f.StringVar(&id, "id", "", "message ID, for deduplication within the deduplication window")
	f.DurationVar(&after, "after", 0, "delay the message by this long, such as 5m")
	c.MarkFlagsMutuallyExclusive("node", "key", "all")
	t.completeFlag(c, "node", nodeCompletions)
	return c
}

// newPause returns the command "pause" or "resume".
func newPause(t *target, verb string) *cobra.Command {
	var on []string
	short, done := "Pause the handlers of a kind", "paused"
	long := `Running handlers finish, and the nodes start no further messages of the kind. New messages wait in NATS.
A pause does not survive a restart of the node.`
	if verb == "resume" {
		short, done = "Resume the handlers of a paused kind", "resumed"
		long = "The nodes drain the backlog, oldest message first."
	}
	c := &cobra.Command{
		Use: verb + " KIND", Short: short, Long: long, Args: cobra.ExactArgs(1),
		Example:           "  catga " + verb + " invoice.render\n  catga " + verb + " invoice.render --node billing-1,billing-2",
		ValidArgsFunction: t.completeArgs(false, kindCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				do := n.PauseOn
				if verb == "resume" {
					do = n.ResumeOn
				}
				if err := do(c.Context(), args[0], on...); err != nil {
					return err
				}
				where := "all nodes that handle it"
				if len(on) > 0 {
					where = strings.Join(on, ", ")
				}
				return t.printSuccess(c, "%s is %s on %s.", args[0], done, where)
			})
		},
	}
	c.Flags().StringSliceVar(&on, "node", nil, "apply only to these nodes (default all)")
	t.completeFlag(c, "node", nodeCompletions)
	return c
}
