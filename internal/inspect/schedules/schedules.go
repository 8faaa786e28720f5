// Package schedules describes a schedule as the command and the dashboard show it. It has no clock and does no I/O.
package schedules

import (
	"time"

	"github.com/catga/catga-go/internal/inspect/vitals"
)

// Description is the JSON form of a schedule.
type Description struct {
	Name string    `json:"name,omitempty"` // customer data, like the key or lane in To
	Spec string    `json:"spec"`
	Zone string    `json:"zone"`
	Kind string    `json:"kind"`
	To   string    `json:"to,omitempty"` // the target as in Go code
	Last time.Time `json:"last,omitzero"`
	Next time.Time `json:"next,omitzero"`
	// Finished is dashboard.Schedule.Finished.
	Finished time.Time `json:"finished,omitzero"`
	Paused   bool      `json:"paused,omitempty"`
	// DeclaredBy is the node that has created the schedule or last changed its declaration.
	DeclaredBy string `json:"declared_by,omitempty"`
	// Updated is when the schedule was last stored: by that node, by a pause or a resume, or to adjust or restart its ticks.
	Updated time.Time `json:"updated,omitzero"`

	SkipIfBusy bool `json:"-"`
}

// EstimateFinished sets Finished for the schedules that do not record it, from the latest success of their kind.
func EstimateFinished(all []Description, symptoms vitals.Symptoms, now time.Time) {
	for i, s := range all {
		// The successes during a pause are those of other senders.
		isRunning := !s.Last.IsZero() && !s.Paused
		if w := symptoms.Work[s.Kind]; w.HasSucceeded && isRunning && !s.SkipIfBusy {
			all[i].Finished = now.Add(-w.SinceSuccess).UTC()
		}
	}
}
