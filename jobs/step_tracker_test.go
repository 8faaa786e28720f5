package jobs

import (
	"errors"
	"fmt"
	"testing"
)

func TestStepTrackerBlamesTheFailedStep(t *testing.T) {
	declined, bounced := errors.New("declined"), errors.New("bounced")
	for _, c := range []struct {
		returned error
		want     string
	}{
		{nil, ""},
		{errors.New("unrelated"), ""},
		{fmt.Errorf("pay: %w", declined), "charge"},
		{errors.New("the card was declined"), "charge"},
		{errors.Join(declined, bounced), "mail"},
	} {
		var steps stepTracker
		steps.enter("charge")
		steps.enter("mail")
		steps.leave("charge", declined)
		if got := steps.currentName(); got != "mail" {
			t.Errorf("currentName() = %q, want the step that is still executing", got)
		}
		steps.leave("mail", bounced)

		steps.blame(c.returned)
		if got := steps.currentName(); got != c.want {
			t.Errorf("after the error %v, currentName() = %q, want %q", c.returned, got, c.want)
		}
	}
}

func TestFailureTrackerKeepsWhatTheHandlerHasDealtWith(t *testing.T) {
	bounced, unrelated := errors.New("bounced"), errors.New("unrelated")
	for name, c := range map[string]struct {
		next         string // the step that follows the failure of "mail", if any
		returned     error
		noOtherCause bool
		want         error // what the next run gets instead of executing "mail"
	}{
		"the failure is returned":        {returned: bounced},
		"the step is repeated":           {next: "mail", returned: unrelated},
		"a fallback":                     {next: "letter", returned: unrelated, want: bounced},
		"a loop returns it at its end":   {next: "letter", returned: bounced},
		"the last chance of a stuck job": {next: "letter", returned: unrelated, noOtherCause: true},
	} {
		first := failureTracker{checkpoints: &checkpointSet{}}
		first.add("mail", bounced)
		if c.next != "" {
			first.keep(c.next)
		}
		first.forgetUnhandled(c.returned, c.noOtherCause)

		stored, _ := first.checkpoints.nextBatch()
		var second failureTracker
		second.load(stored.Steps)
		if got := second.replay("mail"); !errors.Is(got, c.want) {
			t.Errorf("%s: replay() = %v, want %v", name, got, c.want)
		}
	}
}
