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
	data, err := readJSONArgument(c, "message", args[0])
	return cluster.Raw{Name: kind, Data: data}, err
}

// readJSONArgument returns the JSON in arg, or in standard input if arg is "-". Its errors call that JSON what.
func readJSONArgument(c *cobra.Command, what, arg string) ([]byte, error) {
	data, err := []byte(arg), error(nil)
	if arg == "-" {
		if data, err = io.ReadAll(io.LimitReader(c.InOrStdin(), maxInputBytes+1)); err != nil {
			return nil, fmt.Errorf("read the %s: %w", what, err)
		}
		if len(data) > maxInputBytes {
			return nil, fmt.Errorf("read the %s: %w: standard input has more than %d MiB",
				what, cluster.ErrTooLarge, maxInputBytes>>20)
		}
	}
	if data, err = decodeText(data); err != nil {
		return nil, fmt.Errorf("read the %s: %w", what, err)
	}
	if len(bytes.TrimSpace(data)) == 0 {
		return nil, fmt.Errorf("the %s is empty: pass JSON, such as {}", what)
	}
	if err := unmarshalJSON(data, new(json.RawMessage), true); err != nil {
		if fileExists(arg) {
			err = fmt.Errorf("%w; to send a file, use: - < %s", err, arg)
		}
		return nil, fmt.Errorf("read the %s: %w", what, err)
	}
	return data, nil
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
The message is the JSON argument, standard input if the argument is -, or {} if there is no argument.

Input must be UTF-8, or UTF-16 with a byte order mark. A reply is written to a file or pipe unchanged. With --all, one
that is not UTF-8 appears in JSON as {"base64": "..."}.`,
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
					for line := range bytes.Lines(answer.Data) {
						p.printLine("%s", escapeControls(bytes.TrimSuffix(line, []byte("\n"))))
					}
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
	var f sendFlags
	node, key, lane, all := "", "", "", false
	c := &cobra.Command{
		Use: "send KIND [JSON|-]", Short: "Send a durable message", Args: cobra.RangeArgs(1, 2),
		Long: `Sends a durable message and returns once NATS has stored it. By default, it goes to the work queue of its kind.
If the handler fails permanently, the message becomes a dead letter; see "catga dead". A duplicate --id exits with 2.
The message is the JSON argument, standard input if the argument is -, or {} if there is no argument.`,
		Example: `  catga send invoice.render '{"Order":17}'
  catga send invoice.render '{"Order":17}' --after 5m --id order-17
  catga send cache.clear --all`,
		ValidArgsFunction: t.completeArgs(false, kindCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			var to cluster.Target = cluster.Any()
			switch {
			case node != "":
				to = cluster.To(node)
			case all:
				to = cluster.All()
			case key != "":
				to = cluster.Key(key)
			case lane != "":
				to = cluster.Lane(lane)
			}
			return f.send(t, c, args, to)
		},
	}
	f.add(c)
	flags := c.Flags()
	flags.StringVar(&node, "node", "", "send it to this node")
	flags.StringVar(&key, "key", "", "ordering key: messages with the same key are handled sequentially")
	flags.StringVar(&lane, "lane", "", "send it to this lane, such as a tenant")
	flags.BoolVar(&all, "all", false, "send it to all nodes that handle the kind")
	c.MarkFlagsMutuallyExclusive("node", "key", "lane", "all")
	t.completeFlag(c, "node", nodeCompletions)
	return c
}

func newPublish(t *target) *cobra.Command {
	var f sendFlags
	key := ""
	c := &cobra.Command{
		Use: "publish KIND [JSON|-]", Short: "Publish an event to all consumer groups", Args: cobra.RangeArgs(1, 2),
		Long: `Publishes an event and returns once NATS has stored it. Every consumer group that subscribes to its kind handles it.
The event is the JSON argument, standard input if the argument is -, or {} if there is no argument.`,
		Example: `  catga publish order.paid '{"ID":17}' --key order-17`,
		RunE: func(c *cobra.Command, args []string) error {
			if key != "" {
				return f.send(t, c, args, cluster.Subscribers(), cluster.OrderingKey(key))
			}
			return f.send(t, c, args, cluster.Subscribers())
		},
	}
	f.add(c)
	c.Flags().StringVar(&key, "key", "", "ordering key: each group handles the events of a key sequentially")
	return c
}

// sendFlags holds the flags that "send" and "publish" share.
type sendFlags struct {
	id    string
	after time.Duration
}

func (f *sendFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&f.id, "id", "", "message ID, for deduplication within the deduplication window")
	c.Flags().Var((*durationValue)(&f.after), "after", "delay the message by this long, such as 5m or 7d")
}

// send stores the message that args describe.
func (f *sendFlags) send(t *target, c *cobra.Command, args []string, to cluster.Target, opts ...cluster.SendOption) error {
	if err := rejectEmptyFlags(c.Flags(), "node", "key", "lane"); err != nil {
		return err
	}
	m, err := readMessage(c, args[0], args[1:])
	if err != nil {
		return err
	}
	return t.withObserver(c.Context(), func(n *cluster.Node) error {
		if err := rejectInvalidUTF8(c.Flags(), "key", "lane", "id"); err != nil {
			return err
		}
		if isEmptyFlag(c.Flags().Lookup("id")) {
			printWarning(c, "--id is empty, so the message is not deduplicated")
		}
		if f.after < 0 {
			printWarning(c, "--after is negative, so the message is not delayed")
		}
		opts = append(opts, cluster.ID(f.id))
		if f.after > 0 {
			opts = append(opts, cluster.After(f.after))
		}
		if err := n.Send(c.Context(), to, m, opts...); err != nil {
			return err
		}
		return t.printSuccess(c, "Stored.")
	})
}
