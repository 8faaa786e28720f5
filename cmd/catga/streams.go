package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/setting"
)

// unlimited is how flags and tables spell the absence of a limit.
const unlimited = "unlimited"

func newStreams(t *target) *cobra.Command {
	c := withDefaultSubcommand(newStreamsLs(t), "streams", "Show and change the sizes and retention of streams")
	c.Example = "  catga streams\n  catga streams set work --max-bytes 8GiB\n  catga streams set dead --max-age 90d"
	c.AddCommand(newStreamsSet(t), newStreamsUpgrade(t))
	return c
}

func newStreamsLs(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the streams with their usage and limits", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				all, err := n.Streams().List(c.Context())
				if err != nil {
					return err
				}
				return t.printStreams(c, all...)
			})
		},
	}
}

// streamDocument is the JSON form of a stream. A limit of -1 means that there is none.
type streamDocument struct {
	Name          string    `json:"name"`
	NATSName      string    `json:"nats_name"`
	Messages      int64     `json:"messages"`
	Bytes         int64     `json:"bytes"`
	Oldest        time.Time `json:"oldest,omitzero"`
	Replicas      int       `json:"replicas"`
	MaxBytes      int64     `json:"max_bytes"`
	MaxAgeMS      int64     `json:"max_age_ms"`
	MaxPerSubject int64     `json:"max_per_subject"`
}

func (t *target) printStreams(c *cobra.Command, streams ...cluster.Stream) error {
	all := []streamDocument{}
	var rows [][]string
	for _, s := range streams {
		d := streamDocument{
			s.Name, s.NATSName, s.Messages, s.Bytes, s.Oldest.UTC(), s.Replicas,
			max(s.Limits.MaxBytes, -1), -1, max(s.Limits.MaxPerSubject, -1),
		}
		age := ""
		if s.Limits.MaxAge > 0 {
			d.MaxAgeMS, age = s.Limits.MaxAge.Milliseconds(), formatExactDuration(s.Limits.MaxAge)
		}
		all = append(all, d)
		rows = append(rows, []string{
			sanitize(s.Name), formatCount(int(s.Messages)), formatBytes(s.Bytes), formatBytes(d.MaxBytes), age,
			formatCount(int(max(d.MaxPerSubject, 0))), formatCount(s.Replicas),
		})
	}
	return t.printList(c, all, "No streams.",
		[]string{"<STREAM", "MESSAGES", "SIZE", "MAX BYTES", "MAX AGE", "MAX PER SUBJECT", "REPLICAS"}, rows)
}

func newStreamsSet(t *target) *cobra.Command {
	var limits cluster.StreamLimits
	force := false
	c := &cobra.Command{
		Use: "set STREAM", Short: "Change the size or retention of a stream",
		Long: `Changes the limits of a stream of a running cluster. Limits that are not given stay as they are. The command refuses a
change that would discard stored messages, unless --force is set.`,
		Args: cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs), ValidArgsFunction: t.completeArgs(false, streamCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			if limits == (cluster.StreamLimits{}) {
				return errors.New("specify --max-bytes, --max-age or --max-per-subject")
			}
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				update := n.Streams().Update
				if force {
					update = n.Streams().ForceUpdate
				}
				s, err := update(c.Context(), args[0], limits)
				if errors.Is(err, cluster.ErrWouldDiscard) && !errors.As(err, new(provision.ServerError)) {
					return fmt.Errorf("%w; add --force to discard them", err)
				}
				if err != nil {
					return err
				}
				return t.printStreams(c, s)
			})
		},
	}
	f := c.Flags()
	f.Func("max-bytes", "`size` limit, such as 512MiB or 8GiB", func(s string) (err error) {
		limits.MaxBytes, err = setting.ParseBytes(s)
		return err
	})
	f.Func("max-age", "retention: a `duration` such as 90d, or "+unlimited, func(s string) error {
		if s == unlimited {
			limits.MaxAge = -1
		} else if err := (*durationValue)(&limits.MaxAge).Set(s); err != nil || limits.MaxAge <= 0 {
			return errors.New("use a positive duration such as 12h or 90d, or " + unlimited)
		}
		return nil
	})
	f.Func("max-per-subject", "`number` of messages per topic or mailbox, or "+unlimited, func(s string) (err error) {
		if s == unlimited {
			limits.MaxPerSubject = -1
		} else if limits.MaxPerSubject, err = strconv.ParseInt(s, 10, 64); err != nil || limits.MaxPerSubject <= 0 {
			return errors.New("use a positive number, or " + unlimited)
		}
		return nil
	})
	f.BoolVar(&force, "force", false, "let NATS discard the oldest messages that exceed the new limits")
	return c
}

// formatBytes formats a size in binary units. A negative size is the absence of a limit.
func formatBytes(n int64) string {
	if n < 0 {
		return unlimited
	}
	size, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for size >= 1024 && len(units) > 1 {
		size, units = size/1024, units[1:]
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", size), ".0") + " " + units[0]
}

// formatExactDuration formats a setting without rounding it, in a form that a flag accepts.
func formatExactDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return d.String()
}

func streamCompletions(ctx context.Context, n *cluster.Node) (names []string) {
	all, _ := n.Streams().List(ctx)
	for _, s := range all {
		names = append(names, s.Name)
	}
	return names
}
