// Package offer describes the work that a member is able and willing to take. Package cluster decides it, package
// kvregistry publishes it in the member's record, and package routing reads it.
package offer

import (
	"slices"

	"github.com/catga/catga-go/internal/wire"
)

// Offer is part of a member's record. The zero value describes a member of protocol level 0.
type Offer struct {
	Level   wire.Level `json:"level,omitempty"`
	Spreads []string   `json:"spreads,omitempty"` // sorted names of the spreads in which it takes part
	Unready bool       `json:"unready,omitempty"` // its readiness check fails
	// Stopping means that the application is shutting down, while the handlers and dispatchers still serve its last
	// requests.
	Stopping bool `json:"stopping,omitempty"`
}

// Equal reports whether two offers are the same.
func (o Offer) Equal(p Offer) bool {
	return o.Level == p.Level && o.Unready == p.Unready && o.Stopping == p.Stopping && slices.Equal(o.Spreads, p.Spreads)
}

// Field carries an Offer in a public struct. Embedded under an unexported alias, it adds nothing to that struct's API.
type Field struct{ offer Offer }

func (f Field) getOffer() Offer   { return f.offer }
func (f *Field) setOffer(o Offer) { f.offer = o }

// Of returns the Offer of a struct that embeds a [Field].
func Of[T interface{ getOffer() Offer }](carrier T) Offer { return carrier.getOffer() }

// Set replaces the Offer of a struct that embeds a [Field].
func Set(carrier interface{ setOffer(Offer) }, o Offer) { carrier.setOffer(o) }
