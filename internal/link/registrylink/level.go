package registrylink

// LevelReader is part of the result of nodelocal.Internals for a node, whose public view omits the protocol levels.
type LevelReader interface {
	// ListMembersBelowFloor returns the sorted IDs of the running members whose release of Catga is too old. It returns
	// none if this node has no view of the cluster.
	ListMembersBelowFloor() []string
}
