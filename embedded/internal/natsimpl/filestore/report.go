package filestore

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
)

const (
	// GroupPrefix starts the name of a copy that is a Raft group of no known stream. No stream has a dot in its name.
	GroupPrefix = "raft."
	// Metadata is the name of the copy that lists the streams and consumers of a cluster.
	Metadata = GroupPrefix + natsimpl.MetaGroup
)

// Report is the result of a check.
type Report struct {
	IsSealed bool             // The last server in the store has stopped cleanly.
	Skipped  string           // why records were not verified, or ""
	Disabled []string         // the protections that are off, because the version of nats-server is unknown
	Copies   map[string]*Copy // by name
}

// Copy is everything that a server stores of one stream: its messages, its consumers and their Raft groups.
type Copy struct {
	Name     string
	Replicas int // as configured; 0 if that is unknown
	Groups   []string
	Damage   []Damage // proven
	Doubts   []Damage // suspected, but not proven
	// Unfetched is the end of the Raft snapshot that the blocks lack, if any. nats-server fetches it from the leader.
	Unfetched Range
	// SnapshotIndex is the last entry of the Raft log that the snapshot covers.
	SnapshotIndex uint64
	// RedoneWrites is the number of messages with which Release or Salvage has completed an interrupted batch.
	RedoneWrites int

	// After a crash, only another replica can confirm the next two fields.

	// Gaps are the sequence numbers between the blocks. They were deleted, or a block is truncated or missing.
	Gaps []Range
	// Positions holds the highest sequence number that each consumer considers delivered.
	Positions map[string]uint64

	snapshot Range               // the messages of the stream at its last Raft snapshot
	deleted  server.DeleteBlocks // those of them that had been deleted
	lastSeq  uint64              // according to the ledger

	// These fields tell Release what the recovery of nats-server would get wrong.
	lacksLastSeq   bool        // The record of lastSeq was deleted, and compaction has dropped it.
	truncatedBlock int         // the compressed block in which the replay of the Raft log begins, or 0
	burial         burialRules // the zero value if no overwritten message can return
	hasStagedBatch bool
	hasBrokenBatch bool // An interrupted batch cannot be completed.
	redo           redoPlan
}

// Range is an inclusive range of sequence numbers.
type Range struct{ First, Last uint64 }

// Damage is what is wrong with a file.
type Damage struct {
	File    string // relative to the store, or a description such as "its copy"
	Problem string // a predicate, such as "is missing"
}

// IsGroup reports whether c is a Raft group of no known stream.
func (c *Copy) IsGroup() bool { return strings.HasPrefix(c.Name, GroupPrefix) }

// IsReplicated reports whether other servers should have copies too.
func (c *Copy) IsReplicated() bool {
	if c.Replicas == 0 {
		return len(c.Groups) > 0
	}
	return c.Replicas > 1
}

// IsUnconfirmed reports whether c has no known damage, and awaits the confirmation of another replica.
func (c *Copy) IsUnconfirmed() bool { return len(c.Damage) == 0 && len(c.Gaps)+len(c.Positions) > 0 }

// Title names c for a person.
func (c *Copy) Title() string {
	switch {
	case c.Name == Metadata:
		return "the metadata of the cluster"
	case c.IsGroup():
		return "Raft group " + strings.TrimPrefix(c.Name, GroupPrefix)
	}
	return "stream " + server.DEFAULT_GLOBAL_ACCOUNT + " > " + c.Name
}

// DescribeDamage summarizes the damage of a copy that has some.
func (c *Copy) DescribeDamage() string {
	text := c.Damage[0].File + " " + c.Damage[0].Problem
	if more := len(c.Damage) - 1; more > 0 {
		text += fmt.Sprintf(" (and %d more)", more)
	}
	return text
}

func (c *Copy) addDamage(file, problem string) {
	if !slices.ContainsFunc(c.Damage, func(d Damage) bool { return d.File == file }) {
		c.Damage = append(c.Damage, Damage{file, problem})
	}
}

// Select returns the copies that match, sorted by name.
func (r *Report) Select(match func(*Copy) bool) (copies []*Copy) {
	for _, name := range slices.Sorted(maps.Keys(r.Copies)) {
		if match(r.Copies[name]) {
			copies = append(copies, r.Copies[name])
		}
	}
	return copies
}

// Damaged returns the copies that have damage, sorted by name.
func (r *Report) Damaged() []*Copy {
	return r.Select(func(c *Copy) bool { return len(c.Damage) > 0 })
}

// AssignGroup adds a Raft group to the copy of its stream, if its own files did not name that.
func (r *Report) AssignGroup(group, stream string) {
	if unassigned := r.Copies[GroupPrefix+group]; unassigned != nil {
		delete(r.Copies, unassigned.Name)
		c := r.ensureCopy(stream)
		c.Groups = append(c.Groups, group)
		c.Damage = append(c.Damage, unassigned.Damage...)
	}
}

func (r *Report) ensureCopy(name string) *Copy {
	if r.Copies[name] == nil {
		r.Copies[name] = &Copy{Name: name}
	}
	return r.Copies[name]
}

// findOwner returns the copy to which a file of a stream or a Raft group belongs.
func (r *Report) findOwner(file string) *Copy {
	name := strings.Split(file, "/")[2]
	if strings.HasPrefix(file, streamsDir) {
		return r.ensureCopy(name)
	}
	for _, c := range r.Copies {
		if slices.Contains(c.Groups, name) {
			return c
		}
	}
	c := r.ensureCopy(GroupPrefix + name)
	c.Groups = []string{name}
	return c
}
