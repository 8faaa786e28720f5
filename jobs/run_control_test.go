package jobs

import (
	"context"
	"errors"
	"testing"

	"github.com/catga/catga-go/cluster"
)

func TestRunControlKeepsTheReasonThatCounts(t *testing.T) {
	outage, misuse := errors.New("outage"), cluster.Permanent(errInStep)
	for name, c := range map[string]struct {
		phase       undoPhase
		reasons     []error
		want        error
		wantForward error
	}{
		"nothing stops the run":          {},
		"the first reason":               {reasons: []error{outage, misuse}, want: outage},
		"a misuse replaces a suspension": {reasons: []error{errSuspended, misuse}, want: misuse},
		"a snooze does not":              {reasons: []error{errSuspended, errLeaseEnded}, want: errSuspended},
		"a canceled job":                 {phase: phaseCanceled, wantForward: ErrCanceled},
		"the undos outlive the replay":   {phase: phaseReplay, reasons: []error{misuse}, wantForward: errUndoing},
		"an undo is stopped":             {phase: phaseExecute, reasons: []error{outage}, want: outage},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		control := runControl{cancel: cancel}
		control.enterPhase(c.phase)
		for _, reason := range c.reasons {
			_ = control.stop(reason)
		}

		if got := control.stopReason(); !errors.Is(got, c.want) || (ctx.Err() == nil) != (c.want == nil) {
			t.Errorf("%s: stopReason() = %v and the context has %v, want %v", name, got, ctx.Err(), c.want)
		}
		if got := control.refuseForward(); !errors.Is(got, c.wantForward) {
			t.Errorf("%s: refuseForward() = %v, want %v", name, got, c.wantForward)
		}
	}
}
