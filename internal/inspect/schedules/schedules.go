// Package schedules describes a schedule as the command and the dashboard show it. It has no clock and does no I/O.
package schedules

import (
	"fmt"
	"time"

	"github.com/catga/catga-go/routing"
)

// Description is the JSON form of a [routing.Schedule], which describes the fields.
type Description struct {
	Name       string    `json:"name"`
	Spec       string    `json:"spec"`
	Zone       string    `json:"zone"`
	Kind       string    `json:"kind"`
	To         string    `json:"to,omitempty"` // the target as in Go code, whose key or lane is customer data
	Last       time.Time `json:"last,omitzero"`
	Next       time.Time `json:"next,omitzero"`
	Finished   time.Time `json:"finished,omitzero"`
	Paused     bool      `json:"paused,omitempty"`
	DeclaredBy string    `json:"declared_by,omitempty"`
	Updated    time.Time `json:"updated,omitzero"`
}

// Describe returns the JSON form of schedules.
func Describe(schedules []routing.Schedule) []Description {
	all := make([]Description, len(schedules))
	for i, s := range schedules {
		all[i] = Description{
			Name: s.Name, Spec: s.Spec, Zone: s.Zone, Kind: s.Message.Name, Paused: s.Paused, DeclaredBy: s.DeclaredBy,
			Last: s.Last.UTC(), Next: s.Next.UTC(), Finished: s.Finished.UTC(), Updated: s.Updated.UTC(),
		}
		if s.To != nil {
			all[i].To = fmt.Sprint(s.To)
		}
	}
	return all
}
