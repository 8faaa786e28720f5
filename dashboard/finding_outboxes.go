package dashboard

import (
	"maps"
	"slices"
	"time"
)

// This file reports the outboxes that are not being relayed. It has no clock and does no I/O.

const (
	outboxWarnAfter = time.Minute
	// outboxPageAfter outlasts the restart or failover of a database.
	outboxPageAfter = 5 * time.Minute
)

func outboxFindings(s *State) (out []Finding) {
	for _, database := range slices.Sorted(maps.Keys(s.symptoms.Outboxes)) {
		o := s.symptoms.Outboxes[database]
		if o.Stalled < outboxWarnAfter {
			continue
		}

		place := "catga_outbox"
		fix := "# Check the database, and that the nodes have the privileges SELECT, INSERT and DELETE on catga_outbox.\n" +
			"# docs/sql.md explains the warnings in their logs. This shows which node is the relay:\ncatga owners"
		if o.IsStore {
			place = "the store"
			fix = "# The destination may be full. The log of the relay has the error, and this shows which node that is:\ncatga owners"
		}
		if o.HasNoRelay {
			fix = "# Start a member that calls state.Open for this store. If one is running, check its log, and that its NATS\n" +
				"# user may delete the messages of the store. This shows whether a node is the relay:\ncatga owners"
		}

		f := Finding{
			Level: "warn", Code: codeOutboxStuck, Title: "The outbox of " + database + " is stuck", Subject: database,
			Since: s.Time.Add(-o.Stalled), Lasts: true,
			Detail: "Its oldest message was committed at least " + formatDuration(o.Oldest) + " ago, and is still in " + place + ".",
			fix:    fix,
		}
		if !o.IsReadable {
			f.Detail = "No node can read " + place + ", as far as they report, so committed messages may stay there."
		}
		if o.HasNoRelay {
			f.Detail += " No running member relays it."
		}
		f.Detail += describeLastError(s, o.LastError)

		// Without an error, the row may be the start of a job that waits for the job that it replaces.
		isFailing := o.LastError != "" || !o.IsReadable || o.HasNoRelay
		if isFailing && o.Stalled >= outboxPageAfter {
			f.Level = "bad"
		}
		out = append(out, f)
	}
	return out
}
