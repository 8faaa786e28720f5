package registrylink

import "github.com/catga/catga-go/internal/wire"

// LevelReader is part of the result of nodelocal.Internals for a node, whose public view omits the protocol levels.
type LevelReader interface {
	// LowestLevel returns the lowest protocol level among this node and the members.
	LowestLevel() wire.Level
	// MembersBelow returns the sorted IDs of the running members whose release of Catga lacks a level. It omits members
	// in other languages, and returns none if this node has no view of the cluster.
	MembersBelow(level wire.Level) []string
}
