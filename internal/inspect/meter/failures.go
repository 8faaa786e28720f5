package meter

import (
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/policy/retry"
)

// This file has no clock and does no I/O.

// RepeatedAttempts is the number of failed attempts from which on a message no longer counts as an ordinary retry.
const RepeatedAttempts = retry.RepeatedAttempts

const (
	// successWeight is how many failures one success makes up for, so a streak lasts while over 75 % of the attempts fail.
	successWeight = 3
	// undecodableWeight lets a streak last while over 10 % of the calls cannot be decoded. If one of several nodes has a
	// different type, only the calls between the versions fail.
	undecodableWeight = 9 * successWeight
	// maxDeficit lets 10 successes in a row end a streak of any length.
	maxDeficit = 10 * successWeight

	maxRepeatedErrors = 8
	repeatedErrorTTL  = time.Hour
	maxText           = 512 // bytes of an ID or an error
)

// Attempt is one run of the handler of a durable message. The zero value stands for a call.
type Attempt struct {
	ID      string
	Number  int  // The first attempt is 1.
	Yielded bool // whether YieldRun was called for it
	Skipped bool // whether it has ended without calling the user's function

	HandedOver bool // whether it has given its message back because the node is leaving
}

// Streak is a period in which most attempts on a node have failed. The zero value means that there is none.
type Streak struct {
	Since, Last       time.Time // The first and the latest failure.
	Failed, Succeeded int
	Several           bool // More than one message has failed.
	LastError         string
}

// MessageError is the latest error of a message that has failed repeatedly.
type MessageError struct {
	ID, Text string
	At       time.Time
}

// Failures describes the recent failures of durable messages on a node. Nodes exchange it as JSON.
type Failures struct {
	Streak      Streak         `json:",omitzero"`
	LastSuccess time.Time      `json:",omitzero"`
	Errors      []MessageError `json:",omitempty"` // Oldest first.
	// Calls is the streak of calls and at-most-once messages. A handler's error with a code below 500 is an ordinary answer.
	Calls Streak `json:",omitzero"`
}

// failureTracker detects streaks with a cumulative sum (CUSUM) of the outcomes.
type failureTracker struct {
	Failures
	deficit int    // The failures of the streak that successes have not made up for.
	firstID string // The message with which the streak began.
}

func (t *failureTracker) recordSuccess(now time.Time) {
	t.LastSuccess = now
	if t.deficit == 0 {
		return
	}
	t.Streak.Succeeded++
	t.deficit = max(t.deficit-successWeight, 0)
	if t.deficit == 0 {
		t.Streak = Streak{}
	}
}

func (t *failureTracker) recordFailure(now time.Time, a Attempt, text string) {
	if t.deficit == 0 {
		t.Streak.Since, t.firstID = now, a.ID
	}
	t.deficit = min(t.deficit+1, maxDeficit)
	t.Streak.Failed++
	t.Streak.Last, t.Streak.LastError = now, TruncateText(text)
	t.Streak.Several = t.Streak.Several || a.ID != t.firstID || a.Number == 1 && t.Streak.Failed > 1
	if a.Number < RepeatedAttempts {
		return
	}
	latest := MessageError{TruncateText(a.ID), t.Streak.LastError, now}
	t.Errors = slices.DeleteFunc(t.Errors, func(e MessageError) bool { return e.ID == latest.ID })
	if len(t.Errors) == maxRepeatedErrors {
		t.Errors = slices.Delete(t.Errors, 0, 1)
	}
	t.Errors = append(t.Errors, latest)
}

func (t *failureTracker) recordUndecodable(now time.Time, text string) {
	t.recordFailure(now, Attempt{Number: 1}, text)
	t.deficit = min(t.deficit+undecodableWeight-1, maxDeficit)
}

func (t *failureTracker) snapshot(now time.Time) Failures {
	t.Errors = slices.DeleteFunc(t.Errors, func(e MessageError) bool { return now.Sub(e.At) > repeatedErrorTTL })
	f := t.Failures
	f.Errors = slices.Clone(f.Errors)
	return f
}

// TruncateText cuts an ID or an error to the length that a node's report allows.
func TruncateText(s string) string {
	return strings.ToValidUTF8(s[:min(len(s), maxText)], "\uFFFD")
}
