package queue

import (
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/routing/internal/msgstore"
)

// newIdlePace returns the pace of a node that watches a queue with the given number of nodes. Above 4, they take turns, and
// up to turnCandidates, each is a candidate in every round.
func newIdlePace(nodes int) *pace {
	p := &pace{slots: 16, countNodes: func() int { return nodes }, maxNodesWithoutTurns: 4}
	p.noteExpiredPull(true, start)
	p.noteWatch()
	return p
}

func loadAt(after time.Duration) load { return load{now: start.Add(after), isShared: true} }

func TestPaceChoosesTheMode(t *testing.T) {
	hear := func(payload string) func(*pace) { return func(p *pace) { p.handleAnnouncement(payload, loadAt(0)) } }
	endWatch := func(p *pace) { p.noteEndedWatch(loadAt(0)) }

	for name, tt := range map[string]struct {
		nodes     int
		play      func(*pace)
		isFailing bool
		want      pullMode
	}{
		"an idle queue":                 {nodes: 3, play: func(*pace) {}, want: watchQueue},
		"an idle queue on one server":   {nodes: 3, play: func(p *pace) { p.noteExpiredPull(false, start) }, want: pullForAll},
		"a message ends the watch":      {nodes: 3, play: endWatch, want: pullForAll},
		"the same with many nodes":      {nodes: 8, play: endWatch, want: pullInTurn},
		"another node is active":        {nodes: 8, play: hear(activePayload), want: pullForAll},
		"another node has a turn":       {nodes: 8, play: hear(turnPayload), want: rest},
		"a failing node does not rest":  {nodes: 8, play: hear(turnPayload), isFailing: true, want: watchQueue},
		"an unknown word means nothing": {nodes: 8, play: hear("new"), want: watchQueue},
	} {
		p := newIdlePace(tt.nodes)
		tt.play(p)
		if got, expiry := p.chooseMode(loadAt(time.Second), !tt.isFailing); got != tt.want || expiry > pullExpiry {
			t.Errorf("%s: chooseMode() = %v, %v, want mode %v", name, got, expiry, tt.want)
		}
	}
}

func TestPaceAnnouncesDeliveries(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes  int
		behind uint64
		gap    time.Duration
		want   []string
	}{
		"a small queue":          {nodes: 3, gap: 3 * time.Second, want: []string{activePayload, "", activePayload}},
		"a trickle":              {nodes: 8, gap: 3 * time.Second, want: []string{tricklePayload, "", tricklePayload}},
		"a backlog":              {nodes: 8, behind: 10, gap: time.Second, want: []string{activePayload, "", ""}},
		"a trickle turns faster": {nodes: 8, gap: time.Millisecond, want: []string{tricklePayload, activePayload, ""}},
	} {
		p := newIdlePace(tt.nodes)
		var got []string
		for i := range tt.want {
			got = append(got, p.noteDelivery(&msgstore.Entry{Deliveries: 1, Behind: tt.behind}, loadAt(time.Duration(i)*tt.gap)))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: it announces %q, want %q", name, got, tt.want)
		}
	}
}

func TestPaceEndsARound(t *testing.T) {
	for name, tt := range map[string]struct {
		after               time.Duration
		busy                int
		cannotPull          bool
		wantTurn, wantRound bool
	}{
		"too early":           {after: minTurnDelay - 1, wantRound: true},
		"a candidate":         {after: roundLength, wantTurn: true, wantRound: true},
		"a full node":         {after: roundLength, busy: 16, wantRound: true},
		"a paused node":       {after: roundLength, cannotPull: true, wantRound: true},
		"the trickle is over": {after: idleAfter},
	} {
		p := newIdlePace(turnCandidates)
		p.handleAnnouncement(tricklePayload, loadAt(0))

		l := loadAt(tt.after)
		l.busy = tt.busy
		announcement, cancelWatch := p.endRoundIfDue(l, !tt.cannotPull)
		if (announcement == turnPayload) != tt.wantTurn || cancelWatch != tt.wantTurn {
			t.Errorf("%s: endRoundIfDue() = %q, %t, want a turn: %t", name, announcement, cancelWatch, tt.wantTurn)
		}
		if got := p.turns.roundEnd.After(l.now); got != tt.wantRound {
			t.Errorf("%s: a round is under way: %t, want %t", name, got, tt.wantRound)
		}
	}
}

func TestSlowStartOffersSlotsGradually(t *testing.T) {
	p := newIdlePace(3)
	p.noteEndedWatch(loadAt(0))
	if got := p.slowStart.limit(16, 30); got != 10 {
		t.Errorf("it offers %d slots for a backlog of 30, want its share of 10", got)
	}

	var got []int
	for step := range 8 {
		p.slowStart.advanceIfDue(start.Add(time.Duration(step) * slowStartStep))
		got = append(got, p.slowStart.limit(16, 0))
	}
	if want := []int{1, 2, 3, 4, 6, 9, 13, 16}; !slices.Equal(got, want) {
		t.Errorf("it offers %v slots, want %v", got, want)
	}
}
