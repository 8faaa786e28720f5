package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/pubsub/topics"
)

func newTopics(t *target) *cobra.Command {
	c := withDefaultSubcommand(newTopicsLs(t), "topics", "List and read topics")
	c.Example = "  catga topics\n  catga topics read room.42 --last 100 --follow"
	c.AddCommand(newTopicsRead(t))
	return c
}

// topicDocument is the JSON form of a topic.
type topicDocument struct {
	Name     string `json:"name"`
	Messages int    `json:"messages"`
}

func newTopicsLs(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the topics that retain messages", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				found, err := n.Topics(c.Context())
				if err != nil {
					return err
				}
				all := []topicDocument{}
				var rows [][]string
				for _, topic := range found {
					all = append(all, topicDocument(topic))
					rows = append(rows, []string{sanitize(topic.Name), formatCount(topic.Messages)})
				}
				return t.printList(c, all, "No topics.", []string{"<TOPIC", "MESSAGES"}, rows)
			})
		},
	}
}

// topicMessageDocument is the JSON form of a message of a topic.
type topicMessageDocument struct {
	Seq    uint64      `json:"seq"`
	Kind   string      `json:"kind"`
	ID     string      `json:"id"`
	From   string      `json:"from"`
	Sent   time.Time   `json:"sent"`
	Header nats.Header `json:"header,omitempty"`
	Body   any         `json:"body"`
}

func newTopicsRead(t *target) *cobra.Command {
	last, follow := 0, false
	c := &cobra.Command{
		Use: "read TOPIC", Short: "Print the latest messages of a topic, one per line",
		Args: cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs),
		RunE: func(c *cobra.Command, args []string) error {
			if last < 0 {
				return errors.New("--last must not be negative")
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				read := cluster.Follow[cluster.Raw]
				if !follow {
					count, err := topics.Count(c.Context(), n.Conn(), n.Cluster(), args[0])
					if err != nil {
						return err
					}
					if count == 0 {
						return fmt.Errorf("the topic %s has no messages: catga topics lists those that do", args[0])
					}
					read = cluster.Read[cluster.Raw]
				}
				for m, err := range read(c.Context(), n, args[0], cluster.Last(last)) {
					switch {
					case follow && c.Context().Err() != nil:
						return nil
					case errors.Is(err, cluster.ErrRemoved):
						printWarning(c, "%v", err)
					case err != nil:
						return err
					default:
						if err := newPrinter(c.OutOrStdout()).printTopicMessage(m, t.json); err != nil {
							return err
						}
					}
				}
				return nil
			})
		},
	}
	c.Flags().IntVar(&last, "last", 20, "start with this many retained messages")
	c.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new messages")
	return c
}

func (p printer) printTopicMessage(m *cluster.Msg[cluster.Raw], asJSON bool) error {
	if asJSON {
		return p.printJSONLine(topicMessageDocument{
			m.Seq, m.Body.Name, m.ID, m.From, m.Sent.UTC(), m.Header, toReplyDocument(m.Body.Data),
		})
	}
	_, err := fmt.Fprintf(p, "%s  %s  %s\n",
		m.Sent.Local().Format(time.DateTime), sanitize(m.Body.Name), sanitize(string(m.Body.Data)))
	return err
}
