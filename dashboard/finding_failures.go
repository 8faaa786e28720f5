package dashboard

import (
	"fmt"
	"slices"

	"github.com/catga/catga-go/cluster"
)

// This file words the findings about work that keeps failing. Node.Overview decides which failures those are, so that
// the findings and the metrics agree. The file has no clock and does no I/O.

const manyRetries = 10

// failureFindings omits a failure that the finding about a backlog or an undo already explains, and that of a paused kind.
func failureFindings(s *State, backlogs []Finding) (out []Finding) {
	for _, f := range s.evidence.all().Failures {
		blocksKey := slices.ContainsFunc(backlogs, func(b Finding) bool { return b.Kind == f.Kind && b.Cause == "failing-key" })
		switch {
		case s.Kinds[f.Kind].Status == "paused":
		case f.Widespread:
			out = append(out, describeFailingKind(s, f))
		case !blocksKey && !s.evidence.hasFailingUndo(f.JobID):
			out = append(out, describeFailingMessage(s, f))
		}
	}
	return out
}

func describeFailingKind(s *State, f cluster.FailureOverview) Finding {
	k := s.Kinds[f.Kind]
	detail := "All " + formatCount(f.Failed, "attempt")
	if f.Succeeded > 0 {
		detail = formatThousands(f.Failed) + " of " + formatCount(f.Failed+f.Succeeded, "attempt")
	}
	if len(f.Nodes) < k.Nodes {
		detail += " on " + joinWithAnd(truncateList(f.Nodes, maxNamedNodes, "more"))
	}
	detail += " have failed"
	if k.Retrying > 0 {
		detail += ", which leaves " + formatCount(k.Retrying, "message") + " waiting for a retry"
	}
	fix := "# Fix the cause of the error. Meanwhile, catga pause " + f.Kind + " --persistent saves the remaining retries.\n"
	switch {
	case k.Call:
		fix = "# Fix the cause of the error, which the callers receive.\ncatga work " + f.Kind
	case k.Retrying == 0 && k.DeadNew > 0:
		fix += "catga dead"
	default:
		fix += "catga queue" + formatFlag("kind", f.Kind) + " --state retrying"
	}
	return Finding{
		Level: "bad", Code: codeKindFailing, Title: f.Kind + " is failing", Since: f.Since.UTC(), Lasts: true, Kind: f.Kind,
		Cause: "handler-error", JobID: s.reveal(f.JobID),
		Detail: detail + "." + describeExample(s, f.JobID) + describeLastError(s, f.LastError) + " Fix the handler or what it depends on.",
		fix:    fix,
	}
}

func describeFailingMessage(s *State, f cluster.FailureOverview) Finding {
	title, subject, list := "A message of ", "It", "catga queue"+formatFlag("kind", f.Kind)
	if s.evidence.of(f.Kind).subscription != nil {
		title = "An event of "
	}
	selector := " --state retrying"
	if s.revealed && f.MessageID != "" {
		subject = fmt.Sprintf("Its ID is %q. It", f.MessageID)
		if flag := formatFlag("id", f.MessageID); flag != "" && len(f.MessageID) < maxKeyBytes {
			selector = flag
		}
	}
	detail := subject + " has failed " + formatCount(f.Failed, "time") + "." + describeLastError(s, f.LastError)
	title, advice := title+f.Kind+" keeps failing", " Fix the cause, or drop it."
	if s.Kinds[f.Kind].Retrying >= manyRetries { // The message is unlikely to be the cause.
		title, advice = "Messages of "+f.Kind+" keep failing", " Fix the handler or what it depends on."
	}
	if n := s.Kinds[f.Kind].Retrying; n > 1 {
		detail += " In total, " + formatCount(n, "message") + " are waiting for a retry."
	}
	fix := "# Fix the cause and skip the backoff with catga queue run REF, or give up with catga queue drop REF:\n" + list + selector
	if f.JobID != "" {
		fix += undoingNote
	}
	return Finding{
		Level: "warn", Code: codeMessageFailing, Title: title, Since: f.Since.UTC(), Lasts: true,
		Kind: f.Kind, Cause: "handler-error", JobID: s.reveal(f.JobID), Detail: detail + advice,
		fix: fix,
	}
}

// describeLastError returns a sentence with a leading space, or nothing if the viewer may not see errors.
func describeLastError(s *State, text string) string {
	if !s.revealed || text == "" {
		return ""
	}
	return fmt.Sprintf(" The last error is %q.", text)
}
