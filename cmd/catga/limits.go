package main

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/policy/flow"
)

func newLimits(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "limits [KIND]", Short: "Show rate limits, the largest lanes, hot and failing keys, and persistent pauses",
		Long: "Shows what holds work back: the limits of each kind, its largest lanes and keys, and pauses of the whole cluster.",
		Args: cobra.MatchAll(cobra.MaximumNArgs(1), noEmptyArgs), ValidArgsFunction: t.completeArgs(false, kindCompletions),
		RunE: func(c *cobra.Command, args []string) error {
			return t.withObserver(c.Context(), func(n *cluster.Node) error {
				o, err := n.Overview(c.Context())
				if err != nil {
					return &exitError{exitOffline, err}
				}
				d := toLimitsDocument(o, strings.Join(args, ""))
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(d)
				}
				p.printLimits(d, t.now())
				return nil
			})
		},
	}
}

// limitsDocument is the JSON output of "catga limits".
type limitsDocument struct {
	Kinds  []flowDocument  `json:"kinds"`
	Keys   []keyDocument   `json:"keys"`
	Pauses []pauseDocument `json:"pauses"`
}

type flowDocument struct {
	Kind string `json:"kind"`
	limitedWork
	ClusterLimit int            `json:"cluster_limit,omitempty"`
	Dispatcher   string         `json:"dispatcher,omitempty"`
	Lanes        int            `json:"lanes"`
	Paused       int            `json:"paused,omitempty"`
	Largest      []laneDocument `json:"largest"`
	Unlimited    []string       `json:"unlimited,omitempty"`
}

type laneDocument struct {
	Lane string `json:"lane"`
	limitedWork
	Concurrency int       `json:"concurrency,omitempty"`
	Weight      int       `json:"weight,omitempty"`
	Full        bool      `json:"full"`
	Oldest      time.Time `json:"oldest,omitzero"`
}

// limitedWork holds the fields that a kind and a lane have in common.
type limitedWork struct {
	Waiting   int                `json:"waiting"`
	Running   int                `json:"running"`
	Rate      int                `json:"rate,omitempty"`
	PerMS     int64              `json:"per_ms,omitempty"`
	HeldBy    cluster.Bottleneck `json:"held_by,omitempty"`
	HeldSince time.Time          `json:"held_since,omitzero"`
}

type keyDocument struct {
	Kind         string    `json:"kind"`
	Key          string    `json:"key"`
	Waiting      int       `json:"waiting"`
	Oldest       time.Time `json:"oldest"`
	Attempts     int       `json:"attempts"`
	MessageID    string    `json:"message_id,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"`
	RetryAt      time.Time `json:"retry_at,omitzero"`
	LastError    string    `json:"error,omitempty"`
}

type pauseDocument struct {
	Kind        string    `json:"kind"`
	Since       time.Time `json:"since"`
	Unconfirmed []string  `json:"unconfirmed,omitempty"`
}

// toLimitsDocument selects one kind of an overview, or all of them if kind is empty.
func toLimitsDocument(o cluster.Overview, kind string) limitsDocument {
	d := limitsDocument{[]flowDocument{}, []keyDocument{}, []pauseDocument{}}
	selected := func(k string) bool { return kind == "" || k == kind }
	for _, f := range o.Flows {
		if selected(f.Kind) {
			d.Kinds = append(d.Kinds, toFlowDocument(f))
		}
	}
	for _, k := range o.Keys {
		if selected(k.Kind) {
			d.Keys = append(d.Keys, keyDocument{
				k.Kind, k.Key, k.Waiting, k.Oldest.UTC(), k.Attempts, k.MessageID, k.FailingSince.UTC(), k.RetryAt.UTC(), k.LastError,
			})
		}
	}
	for _, p := range o.PausedKinds {
		if selected(p.Kind) {
			d.Pauses = append(d.Pauses, pauseDocument{p.Kind, p.Since.UTC(), p.Unconfirmed})
		}
	}
	return d
}

func toFlowDocument(f cluster.FlowOverview) flowDocument {
	d := flowDocument{
		Kind: f.Kind, ClusterLimit: f.ClusterLimit, Dispatcher: f.Dispatcher, Lanes: f.Lanes, Largest: []laneDocument{}, Unlimited: f.Unlimited,
		limitedWork: limitedWork{f.Waiting, f.Running, f.Rate, f.Per.Milliseconds(), f.HeldBy, f.HeldSince.UTC()},
		Paused:      f.Paused,
	}
	for _, l := range f.Largest {
		d.Largest = append(d.Largest, laneDocument{
			Lane: l.Lane, Concurrency: l.Limit.Concurrency, Weight: l.Limit.Weight, Full: l.Full, Oldest: l.Oldest.UTC(),
			limitedWork: limitedWork{l.Waiting, l.Running, l.Limit.Rate, l.Limit.Per.Milliseconds(), l.HeldBy, l.HeldSince.UTC()},
		})
	}
	return d
}

func (p printer) printLimits(d limitsDocument, now time.Time) {
	if len(d.Kinds)+len(d.Keys)+len(d.Pauses) == 0 {
		p.printLine("%s", "No limits, long or failing keys, or persistent pauses.")
		return
	}
	var kinds, keys, pauses [][]string
	for _, k := range d.Kinds {
		note := ""
		if k.Paused > 0 {
			note = formatCount(k.Paused) + " in paused lanes"
		}
		if len(k.Unlimited) > 0 {
			note = p.bad("not enforced by " + strings.Join(k.Unlimited, ", "))
		}
		kinds = append(kinds, p.limitRow(sanitize(k.Kind), k.limitedWork, k.ClusterLimit, note, now))
		for _, l := range k.Largest {
			if note = ""; l.Full {
				note = p.bad("full")
			}
			name := "  " + cmp.Or(shortenCell(sanitize(l.Lane)), "(no lane)")
			kinds = append(kinds, p.limitRow(name, l.limitedWork, l.Concurrency, note, now))
		}
	}
	for _, k := range d.Keys {
		failing := ""
		if k.Attempts > 0 {
			failing = p.bad(fmt.Sprintf("%s, %s in %s: %s", shortenCell(sanitize(k.MessageID)),
				formatPlural(k.Attempts, "attempt"), formatAge(k.FailingSince, now), shortenCell(sanitize(k.LastError))))
		}
		keys = append(keys, []string{
			shortenCell(sanitize(k.Key)), sanitize(k.Kind), formatCount(k.Waiting), formatAge(k.Oldest, now), failing,
		})
	}
	for _, k := range d.Pauses {
		pauses = append(pauses, []string{sanitize(k.Kind), formatAge(k.Since, now), p.bad(strings.Join(k.Unconfirmed, ", "))})
	}
	p.printTableIfAny([]string{"<KIND AND LANES", "WAITING", "RUNNING", "<LIMITS", "<HELD BACK BY", "<"}, kinds)
	p.printTableIfAny([]string{"<KEY", "<KIND", "WAITING", "OLDEST", "<FAILING MESSAGE"}, keys)
	p.printTableIfAny([]string{"<PAUSED KIND", "FOR", "<NOT CONFIRMED BY"}, pauses)
}

func (p printer) limitRow(name string, w limitedWork, concurrency int, note string, now time.Time) []string {
	var limits []string
	if w.Rate > 0 {
		limits = append(limits, fmt.Sprintf("%d per %v", w.Rate, time.Duration(cmp.Or(w.PerMS, 1000))*time.Millisecond))
	}
	if concurrency > 0 {
		limits = append(limits, fmt.Sprintf("%d at a time", concurrency))
	}
	held := ""
	if w.HeldBy != "" {
		held = p.warn(describeBottleneck(w.HeldBy) + " for " + formatAge(w.HeldSince, now))
	}
	drain := flow.TimeToDrain(w.Waiting, w.Rate, time.Duration(w.PerMS)*time.Millisecond)
	if drain > 0 && (w.HeldBy == cluster.BottleneckKindRate || w.HeldBy == cluster.BottleneckLaneRate) {
		held += ", drains in " + formatMillis(float64(drain.Milliseconds()))
	}
	return []string{name, formatCount(w.Waiting), formatCount(w.Running), strings.Join(limits, ", "), held, note}
}

func describeBottleneck(b cluster.Bottleneck) string {
	return cmp.Or(map[cluster.Bottleneck]string{
		cluster.BottleneckKindRate:        "RateLimit",
		cluster.BottleneckLaneRate:        "the lane's Rate",
		cluster.BottleneckLaneConcurrency: "the lane's Concurrency",
		cluster.BottleneckLanePaused:      "the lane's pause",
		cluster.BottleneckClusterLimit:    "ClusterLimit",
		cluster.BottleneckSharedLimit:     "a full SharedLimit",
		cluster.BottleneckSlots:           "busy or paused handler slots",
		cluster.BottleneckPerLane:         "a PerLane function without a valid result",
		cluster.BottleneckBackoff:         "too many events in backoff",
	}[b], sanitize(string(b)))
}
