package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/dashboard"
)

const sparklineWidth = 20 // characters that cover 15 minutes

func newTop(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "top", Short: "Show status and work, updated every second", Args: cobra.NoArgs,
		Long: "Refreshes every second until Ctrl-C. If the output is not a terminal, it prints a single snapshot.",
		RunE: func(c *cobra.Command, _ []string) error {
			return t.withInspector(c.Context(), func(i *dashboard.Inspector) error {
				out := newPrinter(c.OutOrStdout())
				past := map[string][]float64{}
				if h, err := i.History(c.Context(), ""); err == nil {
					for name, k := range h.Kinds {
						for part := range slices.Chunk(k.Waiting, len(k.Waiting)/sparklineWidth+1) {
							past[name] = append(past[name], findHighest(part))
						}
					}
				}
				if out.color {
					fmt.Fprint(out, "\x1b[?1049h\x1b[?25l") // switch to the alternate screen and hide the cursor
					defer fmt.Fprint(out, "\x1b[?25h\x1b[?1049l")
				}
				for {
					s, err := i.State(c.Context())
					if c.Context().Err() != nil {
						return nil
					}
					if err != nil {
						return &exitError{exitOffline, err}
					}
					s.RevealCustomerData()
					s.Complete(0)
					var picture bytes.Buffer
					printer{&picture, out.color}.printTop(s, past)
					if !out.color {
						_, err := picture.WriteTo(out)
						return err
					}
					fmt.Fprint(out, "\x1b[H"+strings.ReplaceAll(picture.String(), "\n", "\x1b[K\n")+"\x1b[J")
					select {
					case <-time.After(time.Second):
					case <-c.Context().Done():
						return nil
					}
				}
			})
		},
	}
}

func (p printer) printTop(s *dashboard.State, past map[string][]float64) {
	p.printLine("%s  %s  %s\n", s.Cluster, s.Time.Local().Format(time.TimeOnly), formatTotals(s))
	p.printFindings(s)
	p.printLine("%s", "")
	var rows [][]string
	for _, name := range sortBySeverity(s.Kinds) {
		k := s.Kinds[name]
		if k.Status == "idle" {
			continue
		}
		line := drawSparkline(append(slices.Clone(past[name]), float64(k.Waiting)))
		if k.Status == "behind" {
			line = p.warn(line)
		}
		rows = append(rows, []string{
			sanitize(name), formatCount(k.Waiting), formatMillis(float64(k.OldestMS)), line,
			formatRate(k.PerS), formatCount(k.Running), formatPercent(k.FailedPerS, k.PerS), formatMillis(k.P99MS),
		})
	}
	p.printTable([]string{"<KIND", "WAITING", "OLDEST", "<LAST 15 MIN", "PER SECOND", "RUNNING", "FAILED", "P99"}, rows)
}

// findHighest ignores the steps without data, and returns 0 if there are no others.
func findHighest(steps dashboard.Series) (highest float64) {
	for _, v := range steps {
		if v > highest { // This is false for NaN.
			highest = v
		}
	}
	return highest
}

// drawSparkline draws values as a row of block characters. It returns "" if all values are below 1.
func drawSparkline(values []float64) string {
	top := slices.Max(values)
	if top < 1 {
		return ""
	}
	line, blocks := "", []rune(" ▁▂▃▄▅▆▇█")
	for _, v := range values {
		line += string(blocks[int(v/top*float64(len(blocks)-1)+0.5)])
	}
	return line
}
