package filestore

import (
	"maps"
	"slices"

	"github.com/catga/catga-go/embedded/internal/durable"
)

// refillFile exists from the loss of Raft logs until the other servers have refilled them, because a partial log looks like
// a complete one after a restart.
const refillFile = "../catga.refilling"

// refill is the content of refillFile. Its JSON form is part of the storage format.
type refill struct {
	Intact []string `json:"intact"` // the Raft groups whose logs were not lost, or have been refilled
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

// RecordRefilled adds Raft groups of a running server to the intact ones. It first syncs their logs and their streams, because
// a power failure must not leave a partial copy that counts as complete.
func (s *Store) RecordRefilled(groups []string) error {
	intact, _ := s.ReadRefill()
	dirs := map[string]bool{}
	for _, group := range groups {
		if slices.Contains(intact, group) {
			continue
		}
		intact = append(intact, group)
		d := blockDir{s, groupsDir + "/" + group, group}
		dirs[d.dir] = true

		config, err := d.readGroupConfig()
		if err != nil || !s.knowsFormat() {
			dirs[streamsDir] = true
		} else if stream := config.Metadata["stream"]; stream != "" {
			dirs[s.streamDir(stream).dir] = true
		}
	}
	if len(dirs) == 0 {
		return nil
	}

	files, err := s.listFiles(slices.Collect(maps.Keys(dirs))...)
	if err != nil {
		return err
	}
	if err := s.syncFiles(slices.Collect(maps.Keys(files))); err != nil {
		return err
	}
	return durable.WriteJSON(s.resolve(refillFile), refill{Intact: intact})
}

// FinishRefill records that all Raft logs are complete. RecordRefilled must have synced them.
func (s *Store) FinishRefill() error { return durable.Remove(s.resolve(refillFile)) }
