package dashboard

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/inspect/services"
	"github.com/catga/catga-go/internal/wire"
)

// This file has no clock and does no I/O.

// criticalRetention is the share of the retention from which on the risk of losing events is severe.
const criticalRetention = 0.9

// groupFindings reports the subscriptions that have lost events, are about to, or cannot be checked.
func groupFindings(s *State) (out []Finding) {
	for _, sub := range s.evidence.all().Subscriptions {
		if sub.Err != nil {
			out = append(out, Finding{
				Level: "warn", Code: codeGroupUnreadable, Title: "The lag of " + sub.Kind + " is unknown", Kind: sub.Kind,
				Since: s.evidence.since("unreadable " + sub.Kind), Lasts: true,
				Detail: "Its position or its stream cannot be read, so a loss of events would go unnoticed: " + sub.Err.Error() + ".",
				fix:    "# Check that the stream exists, and that this NATS user may read it.\ncatga groups",
			})
		}
		if sub.Lost > 0 && s.Time.Sub(sub.LostAt) < recentPeriod {
			out = append(out, Finding{
				Level: "bad", Code: codeGroupLost, Title: sub.Kind + " lost events", Kind: sub.Kind,
				Since: earliest(sub.LostAt.UTC(), s.Time),
				Detail: "In total, retention has removed up to " + formatCount(sub.Lost, "event") + " before the group " + sub.Group +
					" handled them. Publish them again, or rebuild the group's data from another source.",
				fix: "# The events cannot be restored from the stream. To prevent further losses, raise its retention:\n" +
					suggestLongerRetention(s, sub),
			})
		}
		if sub.AtRisk() {
			out = append(out, describeRetentionRisk(s, sub))
		}
	}
	return out
}

func describeRetentionRisk(s *State, sub cluster.SubscriptionOverview) Finding {
	f := Finding{
		Level: "warn", Code: codeGroupAtRisk, Title: sub.Kind + " is at risk of losing events", Kind: sub.Kind,
		Since: s.evidence.since("at risk " + sub.Kind), Lasts: true,
		fix: "# Let the group catch up, or raise the retention to gain time:\n" + suggestLongerRetention(s, sub),
	}
	if sub.RetentionUsed >= criticalRetention {
		f.Level = "bad"
	}
	if holdsEvents := sub.Stream == "" && sub.Nodes > 0; holdsEvents && !isLimitedByAge(sub, s.Time) {
		f.Title = sub.Kind + " is filling the stream of events"
		f.Detail = fmt.Sprintf("It lags by %s. After about %.1f MiB of new events, its publishers have to wait, and get ErrFull "+
			"unless it makes progress. Let the group catch up, or enlarge the stream.",
			formatCount(sub.Lag, "event"), float64(sub.HeadroomBytes)/(1<<20))
		return f
	}

	when := fmt.Sprintf("after about %.1f MiB of new events", float64(sub.HeadroomBytes)/(1<<20))
	if isLimitedByAge(sub, s.Time) {
		when = "in " + formatDuration(max(sub.Expires.Sub(s.Time), 0))
	}
	f.Detail = fmt.Sprintf("It lags by %s. The oldest has used %.0f %% of the retention, and is removed %s. "+
		"Let the group catch up, or raise the retention.", formatCount(sub.Lag, "event"), 100*sub.RetentionUsed, when)
	if sub.Stream == "" && !isLimitedByAge(sub, s.Time) {
		f.Detail += " Until it has had no node for an hour, its publishers get ErrFull instead."
	}
	return f
}

// isLimitedByAge reports whether the oldest event of a subscription is closer to the age limit than to the size limit.
func isLimitedByAge(sub cluster.SubscriptionOverview, now time.Time) bool {
	const clockSkew = 0.05 // RetentionUsed is measured by the clock of the server.
	return !sub.Expires.IsZero() &&
		(sub.HeadroomBytes < 0 || float64(now.Sub(sub.Oldest))/float64(sub.Expires.Sub(sub.Oldest)) > sub.RetentionUsed-clockSkew)
}

func suggestLongerRetention(s *State, sub cluster.SubscriptionOverview) string {
	name, maxBytes := wire.Events.ShortName(), s.evidence.stream(wire.Events).Config.MaxBytes
	switch {
	case sub.Stream != "":
		return "# The stream " + sub.Stream + " belongs to another project, which sets its limits.\ncatga groups"
	case isLimitedByAge(sub, s.Time):
		// Doubling would leave an event that is about to expire at the threshold of the finding.
		return fmt.Sprintf("catga streams set %s --max-age %.0fh", name, math.Ceil(3*sub.Expires.Sub(sub.Oldest).Hours()))
	case sub.Lag > 0 && maxBytes > 0:
		return fmt.Sprintf("catga streams set %s --max-bytes %d", name, 3*maxBytes)
	}
	return "catga streams"
}

// pauseFindings reports the persistent pauses that some nodes may not honor, and those that no kind of the State shows.
func pauseFindings(s *State) (out []Finding) {
	shown := map[string]bool{}
	for name, k := range s.Kinds {
		mayBeWithheld := k.Status == "stuck" && len(listRestarts(s)) > 0 // See dropRestartEffects.
		if p := s.evidence.pauseOf(name); p != nil && !mayBeWithheld {
			shown[p.Kind] = true
		}
	}
	for _, p := range s.evidence.all().PausedKinds {
		if c := explainPersistentPause(p.Kind); !shown[p.Kind] {
			out = append(out, Finding{
				Level: "warn", Code: codeKindPaused, Title: p.Kind + " is paused in the whole cluster", Kind: p.Kind,
				Since: p.Since.UTC(), Lasts: true, Cause: c.code, Detail: c.text, fix: c.fix,
			})
		}
		if len(p.Unconfirmed) > 0 {
			out = append(out, Finding{
				Level: "warn", Code: codePauseIgnored, Title: p.Kind + " may be running despite its pause", Kind: p.Kind,
				Since: p.Since.UTC(), Lasts: true,
				Detail: joinWithAnd(truncateList(p.Unconfirmed, maxNamedNodes, "more")) + " did not confirm the persistent pause. " +
					"A node that is not responding applies it when it reaches NATS again. " +
					"A member without the Go library ignores it.",
				fix: "# Check these nodes, and stop those that keep running the kind:\ncatga nodes",
			})
		}
	}
	return out
}

// flowFindings reports the nodes that bypass the limits of a kind, and full lanes.
func flowFindings(s *State) (out []Finding) {
	for _, f := range s.evidence.all().Flows {
		if len(f.Unlimited) > 0 {
			out = append(out, Finding{
				Level: "warn", Code: codeLimitsBypassed, Title: "The limits of " + f.Kind + " are bypassed", Kind: f.Kind,
				Since: s.evidence.since("unlimited " + f.Kind), Lasts: true,
				Detail: "RateLimit and PerLane are missing on " + joinWithAnd(truncateList(f.Unlimited, maxNamedNodes, "more")) +
					", so the messages that run there bypass the lanes and their limits. Give all nodes the same options.",
				fix: "# Finish the rolling update, or add the options to these nodes:\ncatga limits " + f.Kind,
			})
		}
		full := findFullLanes(f)
		if len(full) == 0 {
			continue
		}
		var lanes []string
		for _, l := range full {
			lanes = append(lanes, describeLane(s, l))
		}
		fix := "catga limits " + f.Kind
		if flag := formatFlag("lane", full[0].Lane); s.revealed && flag != "" {
			fix += "\ncatga queue --kind " + f.Kind + flag + " --limit 10"
		}
		out = append(out, Finding{
			Level: "warn", Code: codeLaneFull, Title: f.Kind + " has " + formatCount(len(full), "full lane"), Kind: f.Kind,
			Since: s.evidence.since("lane full " + f.Kind), Lasts: true,
			Detail: "Sends to " + joinWithAnd(truncateList(lanes, 3, "other lane")) + " fail with ErrFull. " +
				"Raise LaneLimit.MaxBacklog or the limit that holds the lane back, or purge the lane.",
			fix: "# Change the lane's limits, or remove its messages with catga queue purge:\n" + fix,
		})
	}
	return out
}

func findFullLanes(f cluster.FlowOverview) []cluster.LaneOverview {
	return slices.DeleteFunc(slices.Clone(f.Largest), func(l cluster.LaneOverview) bool { return !l.Full })
}

// hintAtSharedKinds returns a hint for each kind that clearly different services handle. It is not a finding, because
// the setup is correct for broadcasts and calls, and services are only guessed from the IDs and kinds of their nodes.
func hintAtSharedKinds(s *State, v cluster.View) (hints []Check) {
	for _, name := range slices.Sorted(maps.Keys(s.Kinds)) {
		if s.Kinds[name].Call {
			continue
		}
		var handlers []services.Member
		for _, m := range v.Handlers(name) {
			handlers = append(handlers, services.Member{ID: m.ID, Kinds: m.Kinds})
		}
		a, b, ok := services.Split(handlers)
		if sub := s.evidence.of(name).subscription; ok && sub != nil {
			hints = append(hints, Check{
				Name: "Different services share the group " + sub.Group, Level: "ok", Code: "group_shared", Kind: name,
				Found: a + " and " + b + " split the events of " + name + ". If each service needs all of them, give it its own group.",
				Why:   "Each event goes to only one node of a consumer group.",
				Fix:   "# Name the group in Subscribe after the service.\ncatga work " + name,
			})
		} else if ok {
			hints = append(hints, Check{
				Name: "Different services handle " + name, Level: "ok", Code: "kind_shared", Kind: name,
				Found: a + " and " + b + " compete for its messages. If each service needs all of them, use Publish and Subscribe.",
				Why:   "Send delivers a message to only one of the nodes that call Handle. Broadcasts are not affected.",
				Fix:   "# Replace Handle by Subscribe with one group per service, and Send by Publish.\ncatga work " + name,
			})
		}
	}
	return hints
}
