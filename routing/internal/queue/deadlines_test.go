package queue

import (
	"slices"
	"testing"
	"time"
)

// start is the time at which the table tests begin.
var start = time.Unix(1_000_000, 0)

func TestDeadlinesAtTicks(t *testing.T) {
	const none, some, all = resendNothing, resendVerdicts, resendEverything
	for name, tt := range map[string]struct {
		reconnectAt int
		want        []resend
	}{
		"an extension every three seconds":  {want: []resend{none, none, none, none, none, some, none}},
		"two repeats follow a reconnect":    {reconnectAt: 1, want: []resend{all, all, all, none, none, some, none}},
		"a repeat includes the extension":   {reconnectAt: 5, want: []resend{none, none, none, none, all, all, all}},
		"a reconnect replaces an extension": {reconnectAt: 6, want: []resend{none, none, none, none, none, all, all}},
	} {
		var d deadlines
		var got []resend
		for tick := 1; tick <= len(tt.want); tick++ {
			got = append(got, d.tick(tick, tick == tt.reconnectAt, start))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: the ticks return %v, want %v", name, got, tt.want)
		}
	}
}

func TestDeadlinesAreExtendedTwiceOutOfTurn(t *testing.T) {
	for name, note := range map[string]func(*deadlines, time.Time) resend{
		"release":  (*deadlines).noteRelease,
		"election": (*deadlines).noteLostVerdicts,
	} {
		var d deadlines
		if note(&d, start) == resendNothing {
			t.Errorf("%s: nothing is sent immediately", name)
		}

		due := start.Add(extendAgainDelay)
		got := []resend{d.takeExtra(due.Add(-1)), d.takeExtra(due), d.takeExtra(due)}
		if want := []resend{resendNothing, resendVerdicts, resendNothing}; !slices.Equal(got, want) {
			t.Errorf("%s: takeExtra() = %v, want %v", name, got, want)
		}
	}
}

func TestEarlyExtension(t *testing.T) {
	for name, tt := range map[string]struct {
		age, arrival time.Duration // The arrival counts from that of another old message.
		verdict      ackVerdict
		want         time.Duration // 0 for no extension
	}{
		"a new message":      {age: time.Second, verdict: inProgress},
		"an old message":     {age: time.Minute, verdict: inProgress, want: extendAgainDelay},
		"one that has ended": {age: time.Minute, verdict: ack},
		"a later one":        {age: time.Minute, arrival: time.Millisecond, verdict: inProgress, want: extendAgainDelay * 3 / 2},
	} {
		var d deadlines
		table := inFlightTable{bySeq: map[uint64]*inFlightMessage{}}
		d.planEarly(table.add(messageAt(1), ""), time.Minute, ackWait, start)
		h := table.add(messageAt(2), "")
		h.verdict = tt.verdict
		d.planEarly(h, tt.age, ackWait, start.Add(tt.arrival))

		var got time.Duration
		for !d.earlyAt.IsZero() {
			now := d.earlyAt
			if slices.Contains(d.takeEarly(table.bySeq, now), h) {
				got += now.Sub(start)
			}
		}
		if got != tt.want {
			t.Errorf("%s: it is extended after %v, want %v", name, got, tt.want)
		}
	}
}
