package registrylink

import "github.com/catga/catga-go/internal/wire"

// LevelReader is part of the result of nodelocal.Internals for a node, whose public view omits the protocol levels.
type LevelReader interface {
	// LowestLevel returns the lowest protocol level among this node and the members.
	LowestLevel() wire.Level
}
