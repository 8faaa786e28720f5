package queue

import (
	"errors"
	"testing"
)

func TestHealthAfterSilences(t *testing.T) {
	for name, tt := range map[string]struct {
		silences                    int
		lookup                      error
		isLongOutage                bool
		wantResubscribe, wantLookup bool
	}{
		"the first":                    {silences: 1, wantLookup: true},
		"the consumer answers lookups": {silences: 2, wantResubscribe: true, wantLookup: true},
		"nothing answers":              {silences: 2, lookup: errors.New("timeout"), wantLookup: true},
		"a long outage":                {silences: 2, isLongOutage: true},
		"the fourth in a long outage":  {silences: silencesPerLookup, isLongOutage: true, wantLookup: true},
	} {
		var h pullHealth
		var resubscribe, lookUp bool
		for range tt.silences {
			resubscribe, lookUp = h.noteSilence(tt.isLongOutage)
			if lookUp {
				h.noteLookup(tt.lookup)
			}
		}
		if resubscribe != tt.wantResubscribe || lookUp != tt.wantLookup {
			t.Errorf("%s: noteSilence() = %t, %t, want %t, %t", name, resubscribe, lookUp, tt.wantResubscribe, tt.wantLookup)
		}
		if h.isServed() || h.isSilent() != (tt.silences > 1) {
			t.Errorf("%s: served %t and silent %t", name, h.isServed(), h.isSilent())
		}
	}
}

func TestRefusalIsReportedOnceUntilAPullIsServed(t *testing.T) {
	var h pullHealth
	reason := errors.New("refused")
	for refusals := 1; refusals <= toleratedRefusals+2; refusals++ {
		if got, want := h.noteRefusal(reason), refusals == toleratedRefusals+1; got != want {
			t.Errorf("refusal %d is reported: %t, want %t", refusals, got, want)
		}
		if got, want := h.findRefusal() != nil, refusals > toleratedRefusals; got != want {
			t.Errorf("after refusal %d, Check fails: %t, want %t", refusals, got, want)
		}
	}

	h.noteServed()
	if err := h.findRefusal(); err != nil || !h.isServed() {
		t.Errorf("after a served pull: refusal %v and served %t, want nil and true", err, h.isServed())
	}
}
