package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
)

// maxInputBytes is the largest max_payload that NATS supports. It keeps an endless pipe from exhausting the memory.
const maxInputBytes = 64 << 20

// readMessage returns the message of a command: its JSON argument, standard input if the argument is "-", or else {}.
// The JSON is validated but not re-encoded, so numbers keep their precision.
func readMessage(c *cobra.Command, kind string, args []string) (cluster.Raw, error) {
	if len(args) == 0 {
		// Reading standard input here would swallow the input of an enclosing "while read" loop.
		if isRedirected(c.InOrStdin()) {
			printWarning(c, "sending {} and ignoring standard input: pass - to read the message from it, or pass {}")
		}
		return cluster.Raw{Name: kind, Data: []byte("{}")}, nil
	}
	data, err := []byte(args[0]), error(nil)
	if args[0] == "-" {
		if data, err = io.ReadAll(io.LimitReader(c.InOrStdin(), maxInputBytes+1)); err != nil {
			return cluster.Raw{}, fmt.Errorf("read the message: %w", err)
		}
		if len(data) > maxInputBytes {
			return cluster.Raw{}, fmt.Errorf("read the message: %w: standard input has more than %d MiB",
				cluster.ErrTooLarge, maxInputBytes>>20)
		}
	}
	if data, err = decodeText(data); err != nil {
		return cluster.Raw{}, fmt.Errorf("read the message: %w", err)
	}
	if len(bytes.TrimSpace(data)) == 0 {
		return cluster.Raw{}, errors.New("the message is empty: pass JSON, such as {}")
	}
	if err := unmarshalJSON(data, new(json.RawMessage), true); err != nil {
		if fileExists(args[0]) {
			err = fmt.Errorf("%w; to send a file, use: - < %s", err, args[0])
		}
		return cluster.Raw{}, fmt.Errorf("read the message: %w", err)
	}
	return cluster.Raw{Name: kind, Data: data}, nil
}

// isRedirected reports whether in is a pipe or a file with content, rather than a terminal or the null device.
func isRedirected(in io.Reader) bool {
	file, ok := in.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice == 0 && (!info.Mode().IsRegular() || info.Size() > 0)
}

// toReplyDocument returns a value that represents a reply in JSON without loss.
func toReplyDocument(data []byte) any {
	switch {
	case isJSON(data):
		return json.RawMessage(data)
	case utf8.Valid(data):
		return string(data)
	}
	return map[string][]byte{"base64": data}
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
			if err := rejectEmptyFlags(c.Flags(), "node", "key"); err != nil {
				return err
			}
			m, err := readMessage(c, args[0], args[1:])
			if err != nil {
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				ctx, p := c.Context(), newPrinter(c.OutOrStdout())
				if t.timeout > 0 {
					var cancel context.CancelFunc
					ctx, cancel = t.withTimeout(ctx)
					defer cancel()
				}
				if all {
					return callAll(ctx, n, m, p, t.json)
				}
				to := cluster.Any()
				if node != "" {
					to = cluster.To(node)
				}
				answer, err := n.CallRaw(ctx, to, m)
				if err != nil {
					return err
				}
				switch {
				case isJSON(answer.Data):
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

// callAll calls every node that handles the kind, and prints the replies by node.
func callAll(ctx context.Context, n *cluster.Node, m cluster.Raw, p printer, asJSON bool) error {
	replies, documents := map[string][]byte{}, map[string]any{}
	var failed []error
	for reply, err := range n.GatherRaw(ctx, cluster.All(), m) {
		if err != nil {
			failed = append(failed, err)
			continue
		}
		replies[reply.Node], documents[reply.Node] = reply.Body.Data, toReplyDocument(reply.Body.Data)
	}
	if asJSON {
		return errors.Join(append(failed, p.printJSON(documents))...)
	}
	for _, id := range slices.Sorted(maps.Keys(replies)) {
		p.printLine("%s  %s", id, sanitize(string(replies[id])))
	}
	return errors.Join(failed...)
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
			if err := rejectEmptyFlags(c.Flags(), "node", "key"); err != nil {
				return err
			}
			m, err := readMessage(c, args[0], args[1:])
			if err != nil {
				return err
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				if !utf8.ValidString(key) || !utf8.ValidString(id) { // it would not match the same text from a service
					return errors.New("the encoding of --key or --id is not UTF-8")
				}
				var to cluster.Target = cluster.Any()
				switch {
				case node != "":
					to = cluster.To(node)
				case all:
					to = cluster.All()
				case key != "":
					to = cluster.Key(key)
				}
				if isEmptyFlag(c.Flags().Lookup("id")) {
					printWarning(c, "--id is empty, so the message is not deduplicated")
				}
				if after < 0 {
					printWarning(c, "--after is negative, so the message is not delayed")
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
	f.Var((*durationValue)(&after), "after", "delay the message by this long, such as 5m or 7d")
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
		Example: "  catga " + verb + " invoice.render\n" +
			"  catga " + verb + " invoice.render --node billing-1,billing-2",
		ValidArgsFunction: t.completeArgs(false, kindCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			if err := rejectEmptyFlags(c.Flags(), "node"); err != nil {
				return err
			}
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
