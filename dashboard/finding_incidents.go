package dashboard

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/gauges"
	"github.com/catga/catga-go/internal/job/jobmeter"
)

// This file words the findings about jobs. Node.Overview decides which incidents there are, so that the findings and the
// metrics agree. The file has no clock and does no I/O.

// incidentFindings omits the failing jobs of a kind whose failing attempts are a finding already.
func incidentFindings(s *State) (out []Finding) {
	for _, in := range s.evidence.all().JobIncidents {
		var f Finding
		switch jobmeter.Problem(in.Problem) {
		case jobmeter.JobsFailing:
			if s.evidence.of(in.Kind).isFailing {
				continue
			}
			f = describeFailingJobs(s, in)
		case jobmeter.UndoFailing:
			f = describeFailingUndo(s, in)
		case jobmeter.StepFailing:
			f = describeFailingStep(s, in)
		case jobmeter.SignalsMissed:
			f = describeMissedSignals(s, in)
		case jobmeter.SignalsUnread:
			f = describeUnreadSignals(s, in)
		case jobmeter.JobsUnhandled:
			f = describeUnhandledJobs(s, in)
		}
		f.Code = in.Problem
		f.Kind = in.Kind
		f.Since = in.Since
		f.Lasts = true
		f.JobID = s.reveal(in.JobID)
		out = append(out, f)
	}
	return out
}

func describeFailingJobs(s *State, in cluster.JobIncident) Finding {
	var parts []string
	for name, count := range gauges.Outcomes(in.Recent) {
		if count > 0 || name == "done" {
			parts = append(parts, formatThousands(int(count))+" "+strings.ReplaceAll(name, "_", " "))
		}
	}
	return Finding{
		Level: "bad",
		Title: "The jobs of " + in.Kind + " are failing",
		Detail: "Outcomes in the last " + formatDuration(in.Window) + ": " + joinWithAnd(parts) + "." +
			describeExample(s, in.JobID) + describeLastError(s, in.LastError) + " Fix the handler or what it depends on.",
		fix: "# Fix the cause of the error. Meanwhile, catga pause " + in.Kind + " --persistent keeps more jobs from failing.\n" +
			suggestShowingJob(s, in.Kind, in.JobID),
	}
}

func describeFailingUndo(s *State, in cluster.JobIncident) Finding {
	f := Finding{
		Level:  "warn",
		Title:  "An undo of " + in.Kind + " keeps failing",
		Detail: nameJob(s, in.JobID) + " is not fully undone after " + formatCount(in.Attempts, "attempt"),
		fix:    suggestRepairingUndo(s, in.Kind, in.JobID),
	}
	if in.Exhausted {
		f.Title = "An undo of " + in.Kind + " has failed"
		f.Detail += ", and has no retries left"
		f.fix += "\n# Both need the job's dead letter. If that was dropped, reverse the effects yourself and delete the job."
	}
	f.Detail += "." + describeLastError(s, in.LastError)
	if in.Jobs > 1 {
		f.Detail += " The same applies to " + formatCount(in.Jobs-1, "more job") + "."
		f.fix += "\n# This lists the others:\ncatga jobs --state failed" + formatFlag("kind", in.Kind)
	}
	f.Detail += " Fix the cause and retry the job, or skip the undo."
	return f
}

func suggestRepairingUndo(s *State, kind, id string) string {
	return suggestShowingJob(s, kind, id) + suggestForJob(s, "Once you have fixed the cause", "retry", id) +
		suggestForJob(s, "Or reverse the effect yourself, and give up on the undo", "skip-undo", id)
}

// undoingNote follows the advice to drop a job's message, because an incident names only one of the jobs whose undos fail.
const undoingNote = "\n# The message of an undoing job cannot be dropped: use catga jobs skip-undo ID."

func describeFailingStep(s *State, in cluster.JobIncident) Finding {
	step := "one step"
	if s.revealed {
		step = fmt.Sprintf("the step %q", in.Name)
	}
	return Finding{
		Level: "warn",
		Title: "A step of " + in.Kind + " keeps failing",
		Detail: nameJob(s, in.JobID) + " has failed " + formatCount(in.Attempts, "time") + " in " + step + "." +
			describeLastError(s, in.LastError) + " Fix the cause, or cancel the job.",
		fix: suggestShowingJob(s, in.Kind, in.JobID) +
			suggestForJob(s, "Once you have fixed the cause, skip the backoff", "retry", in.JobID) +
			suggestForJob(s, "Or give up", "cancel", in.JobID),
	}
}

const signalRemedy = "Make the sender use the name that the handler waits for."

func describeUnhandledJobs(s *State, in cluster.JobIncident) Finding {
	return Finding{
		Level: "bad",
		Title: "No node runs " + in.Kind + " as jobs",
		Detail: "Its messages are handled without jobs.Handle, so no outcome is stored for " + formatCount(in.Jobs, "job") + "." +
			describeExample(s, in.JobID) + " Register the handler with jobs.Handle on all nodes.",
		fix: "# Replace cluster.Handle by jobs.Handle. The plain handler may have done the work of these jobs:\n" +
			"catga jobs --status queued" + formatFlag("kind", in.Kind),
	}
}

func describeUndecodableSignals(s *State, in cluster.JobIncident) Finding {
	signal := "a signal"
	if s.revealed {
		signal = fmt.Sprintf("the signal %.200q", in.Name)
	}
	return Finding{
		Level: "warn",
		Title: "Jobs of " + in.Kind + " cannot decode a signal",
		Detail: "The value of " + signal + " has the wrong type in " + formatCount(in.Jobs, "waiting job") + "." +
			describeExample(s, in.JobID) + describeLastError(s, in.LastError) + " Correct the sender, and send the signal again.",
		fix: "# The job shows the value that it expects.\n" + suggestShowingJob(s, in.Kind, in.JobID),
	}
}

func describeUnreadSignals(s *State, in cluster.JobIncident) Finding {
	if in.LastError != "" {
		return describeUndecodableSignals(s, in)
	}
	detail := "wait for a signal and hold another one"
	if s.revealed {
		detail = fmt.Sprintf("wait for %.200q and hold the signal %.200q", in.WaitsFor, in.Name)
	}
	return Finding{
		Level: "warn",
		Title: "Jobs of " + in.Kind + " get a signal that none waits for",
		Detail: formatCount(in.Jobs, "job") + " " + detail + ", for which no recent job has waited." + describeExample(s, in.JobID) +
			" " + signalRemedy,
		fix: "# " + signalRemedy + " Then send that signal to the waiting jobs before they time out.\n" +
			suggestShowingJob(s, in.Kind, in.JobID) + "\ncatga jobs --status awaiting" + formatFlag("kind", in.Kind),
	}
}

func describeMissedSignals(s *State, in cluster.JobIncident) Finding {
	detail := "In the last " + formatDuration(in.Window) + ", " + formatCount(int(in.Recent.MissedSignals), "job") +
		" ended with a signal that no wait had received."
	if s.revealed {
		detail += fmt.Sprintf(" %s has missed %q.", nameJob(s, in.JobID), in.Name)
	}
	return Finding{
		Level:  "warn",
		Title:  "Jobs of " + in.Kind + " miss their signals",
		Detail: detail + describeLastError(s, in.LastError) + " " + signalRemedy,
		fix:    "# " + signalRemedy + " The timeline of the job shows both.\n" + suggestShowingJob(s, in.Kind, in.JobID),
	}
}

// reveal returns a piece of customer data, or nothing if the viewer may not see it.
func (s *State) reveal(text string) string {
	if !s.revealed {
		return ""
	}
	return text
}

// nameJob returns the subject of a sentence.
func nameJob(s *State, id string) string {
	if !s.revealed {
		return "A job"
	}
	return fmt.Sprintf("The job %q", id)
}

// describeExample returns a sentence with a leading space, or nothing if there is no job that the viewer may see.
func describeExample(s *State, id string) string {
	if s.reveal(id) == "" {
		return ""
	}
	return fmt.Sprintf(" One example is the job %q.", id)
}

// suggestShowingJob returns the command that shows a job, or else the one that lists the jobs of its kind.
func suggestShowingJob(s *State, kind, id string) string {
	return cmp.Or(formatJobCommand(s, "show", id), "catga jobs"+formatFlag("kind", kind))
}

// suggestForJob returns a step of a fix, which begins with a line break. Without a printable ID, it is only a comment.
func suggestForJob(s *State, comment, verb, id string) string {
	if command := formatJobCommand(s, verb, id); command != "" {
		return "\n# " + comment + ":\n" + command
	}
	return "\n# " + comment + ": catga jobs " + verb + ", with the ID of the job."
}

// formatJobCommand returns "" if the viewer may not see the ID, or could not copy it.
func formatJobCommand(s *State, verb, id string) string {
	switch argument := quoteForShell(s.reveal(id)); {
	case argument == "":
		return ""
	case strings.HasPrefix(id, "-"):
		return "catga jobs " + verb + " -- " + argument
	default:
		return "catga jobs " + verb + " " + argument
	}
}
