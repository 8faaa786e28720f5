package wire

// HandoverSubject returns the subject on which the nodes of a work queue offer the messages that they cannot start. It is
// below that of touch requests, so it needs no permission of its own.
func (c Cluster) HandoverSubject(consumer string) string {
	return c.TouchSubject(Work, consumer) + ".handover"
}
