package wire

import "strings"

// StandbyName returns the name under which the standby of a running message waits in the family [Delayed]. message is
// <stream>.<sequence>.<time>, followed by the node for a broadcast, and owner is the token of an incarnation.
func StandbyName(message, owner string) string { return message + "." + owner }

// StandbyOwner returns the incarnation in the subject of a standby.
func StandbyOwner(subject string) string { return subject[strings.LastIndexByte(subject, '.')+1:] }

// StandbyPatterns returns wildcards that match all standbys. Each names a stream, so that the server does not have to visit
// the delayed messages.
func (c Cluster) StandbyPatterns() []string {
	return []string{
		c.Subject(Delayed, StandbyName(c.Stream(Work)+".*.*", "*")),
		c.Subject(Delayed, StandbyName(c.Stream(Mail)+".*.*", "*")),
		c.Subject(Delayed, StandbyName(c.Stream(Fanout)+".*.*.*", "*")),
	}
}
