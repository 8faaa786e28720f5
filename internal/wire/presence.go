package wire

// Presence is the core NATS family of package presence. The rest is all.<directory> or node.<node>.<directory>.
const Presence Family = "presence"

// PresenceChanges returns where the members broadcast their changes to a directory, which may be a wildcard.
func (c Cluster) PresenceChanges(directory string) string {
	return c.Subject(Presence, "all."+directory)
}

// PresenceSnapshot returns where a node serves its own entries of a directory. Both may be wildcards.
func (c Cluster) PresenceSnapshot(node, directory string) string {
	return c.Subject(Presence, "node."+node+"."+directory)
}
