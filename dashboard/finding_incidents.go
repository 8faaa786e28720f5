package dashboard

import (
	"fmt"
	"strings"

	"github.com/catga/catga-go/cluster"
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
	for _, o := range listOutcomes(in.Recent) {
		if o.count > 0 || o.name == "done" {
			parts = append(parts, formatThousands(int(o.count))+" "+strings.ReplaceAll(o.name, "_", " "))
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
		f.fix += "\n# Both need the job's dead letter. If that was dropped, reverse the effects yourself and run catga jobs delete ID." +
			"\n# This lists the dead letters of other jobs that may have undos left:\ncatga dead" + formatFlag("kind", in.Kind)
	}
	f.Detail += "." + describeLastError(s, in.LastError) + " Fix the cause and retry the job, or skip the undo."
	return f
}

func suggestRepairingUndo(s *State, kind, id string) string {
	return "# Fix the cause and run catga jobs retry ID, or reverse the effect yourself and run catga jobs skip-undo ID.\n" +
		suggestShowingJob(s, kind, id)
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
		fix: "# Fix the cause and skip the backoff with catga jobs retry ID, or give up with catga jobs cancel ID.\n" +
			suggestShowingJob(s, in.Kind, in.JobID),
	}
}

func describeMissedSignals(s *State, in cluster.JobIncident) Finding {
	const remedy = "Make the sender use the name that the handler waits for."
	detail := "In the last " + formatDuration(in.Window) + ", " + formatCount(int(in.Recent.MissedSignals), "job") +
		" ended with a signal that no wait had received."
	if s.revealed {
		detail += fmt.Sprintf(" %s has missed %q.", nameJob(s, in.JobID), in.Name)
	}
	return Finding{
		Level:  "warn",
		Title:  "Jobs of " + in.Kind + " miss their signals",
		Detail: detail + describeLastError(s, in.LastError) + " " + remedy,
		fix:    "# " + remedy + " The timeline of the job shows both.\n" + suggestShowingJob(s, in.Kind, in.JobID),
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
	switch argument := quoteForShell(s.reveal(id)); {
	case argument == "":
		return "catga jobs" + formatFlag("kind", kind)
	case strings.HasPrefix(id, "-"):
		return "catga jobs show -- " + argument
	default:
		return "catga jobs show " + argument
	}
}
