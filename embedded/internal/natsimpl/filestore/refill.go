package filestore

import (
	"slices"

	"github.com/catga/catga-go/embedded/internal/durable"
)

// refillFile exists from the loss of Raft logs until the other servers have refilled them, because a partial log looks like
// a complete one after a restart.
const refillFile = "../catga.refilling"

// refill is the content of refillFile. Its JSON form is part of the storage format.
type refill struct {
	Intact []string `json:"intact"` // the Raft groups whose logs were not lost
}

// BeginRefill records that the store may have lost the log of any Raft group that it does not have now.
func (s *Store) BeginRefill() error {
	groups := s.listNames(groupsDir)
	if intact, isRefilling := s.ReadRefill(); isRefilling {
		groups = slices.DeleteFunc(groups, func(group string) bool { return !slices.Contains(intact, group) })
	}
	return durable.WriteJSON(s.resolve(refillFile), refill{Intact: groups})
}

// ReadRefill reports whether a refill is unfinished, and returns the Raft groups that need none.
func (s *Store) ReadRefill() (intact []string, isRefilling bool) {
	var r refill
	_ = durable.ReadJSON(s.resolve(refillFile), &r) // If the file is damaged, no group counts as intact.
	return r.Intact, s.exists(refillFile)
}

// FinishRefill records that all Raft logs are complete.
func (s *Store) FinishRefill() error { return durable.Remove(s.resolve(refillFile)) }
