package wire

import "strings"

const idMarkerPrefix = "ids."

// IDMarkerSubject returns where [Keys] notes that the senders of a queue choose IDs. queue is the subject of its messages. It
// ends with ".>" for the mailbox of a node and for the broadcasts. If it is empty, the result is a wildcard for all markers.
func (c Cluster) IDMarkerSubject(queue string) string {
	if queue == "" {
		return c.Subject(Checkpoint, idMarkerPrefix+">")
	}
	return c.Subject(Checkpoint, idMarkerPrefix+strings.TrimSuffix(c.Relative(queue), ".>"))
}

// QueueOfIDMarker is the inverse of [Cluster.IDMarkerSubject].
func (c Cluster) QueueOfIDMarker(subject string) string {
	queue := c.Absolute(strings.TrimPrefix(subject, c.Subject(Checkpoint, idMarkerPrefix)))
	if family, _ := c.ParseSubject(queue); family == Mailbox || family == Broadcast {
		return queue + ".>"
	}
	return queue
}
