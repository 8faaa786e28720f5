package overview

import "time"

// PausedKind is a kind that is paused in the whole cluster. cluster.PausedKind documents the fields.
type PausedKind struct {
	Kind        string
	Since       time.Time
	Unconfirmed []string
}
