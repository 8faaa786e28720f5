package kvregistry

import "github.com/catga/catga-go/kvregistry/internal/schema"

// Offer is the work that a node of package cluster is able and willing to take. The other nodes see it in the fields of
// [Member] with the same names, except that Unready becomes FailsCheck.
type Offer struct {
	Spreads     []string
	Unready     bool
	Kept        []string
	Assigned    []string
	Stopping    bool
	Directories []string
}

// SetOffer replaces the node's offer without blocking. The registry stores it when it joins, or as soon as NATS allows.
func (r *Registry) SetOffer(o Offer) {
	r.offer.Store(new(schema.Offer(o)))
	r.requestReconcile()
}

// applyOffer copies the latest offer into this node's record.
func (r *Registry) applyOffer(own *schema.Record) { own.Offer = *r.offer.Load() }
