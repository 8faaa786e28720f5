package wire

const pausePrefix = "pause."

// PauseSubject returns the subject whose message means that a kind is paused in the whole cluster. kind may be a
// wildcard, or empty for the common prefix.
func (c Cluster) PauseSubject(kind string) string { return c.Subject(Delayed, pausePrefix+kind) }

// PausesChangedSubject returns where nodes are asked to read the pauses again.
func (c Cluster) PausesChangedSubject() string { return c.Subject(Touch, "pauses") }

// PauseCovers reports whether kind is the paused kind, or has the form of a subscription to it.
func PauseCovers(paused, kind string) bool {
	group, _, _ := ParseSubscriptionKind(kind)
	return kind == paused || kind == SubscriptionKind(group, paused)
}
