package queue

import (
	"testing"

	"github.com/catga/catga-go/routing/internal/msgstore"
)

func messageAt(seq uint64) *message {
	m := &message{Entry: &msgstore.Entry{}}
	m.Seq = seq
	return m
}

func TestMessageStaysInFlightUntilItsVerdictIsSafe(t *testing.T) {
	for name, tt := range map[string]struct{ isFinished, isSettled, isConfirming, wantKept bool }{
		"running":                 {wantKept: true},
		"running with a standby":  {isSettled: true, wantKept: true},
		"finished while offline":  {isFinished: true, wantKept: true},
		"acknowledged in a Leave": {isFinished: true, isSettled: true, isConfirming: true, wantKept: true},
		"acknowledged":            {isFinished: true, isSettled: true},
	} {
		table := inFlightTable{bySeq: map[uint64]*inFlightMessage{}}
		h := table.add(messageAt(7), "")
		h.settled = tt.isSettled
		h.isConfirming = tt.isConfirming
		if tt.isFinished {
			table.finish(7)
		}
		table.forgetIfComplete(h)

		claims := map[uint64]bool{}
		addClaims(claims, table.encodeClaims(claimBytes))
		if claims[7] != tt.wantKept {
			t.Errorf("%s: it is claimed: %t, want %t", name, claims[7], tt.wantKept)
		}
		if isRunning := table.running == 1; isRunning == tt.isFinished {
			t.Errorf("%s: %d messages count as running", name, table.running)
		}
	}
}

func TestClaimsFitIntoOneReply(t *testing.T) {
	table := inFlightTable{bySeq: map[uint64]*inFlightMessage{}}
	for seq := range uint64(10) {
		table.add(messageAt(seq), "")
	}

	if got := len(table.encodeClaims(3*claimBytes + 1)); got != 3*claimBytes {
		t.Errorf("the reply has %d bytes, want %d", got, 3*claimBytes)
	}
}
