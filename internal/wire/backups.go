package wire

import "strings"

// BackupName returns the name under which the backup of a running message waits in the family [Delayed]. message is
// <stream>.<sequence>.<time>, followed by the node for a broadcast, and owner is the token of an incarnation.
func BackupName(message, owner string) string { return message + "." + owner }

// BackupOwner returns the incarnation in the subject of a backup.
func BackupOwner(subject string) string { return subject[strings.LastIndexByte(subject, '.')+1:] }

// BackupPatterns returns wildcards that match all backups. Each names a stream, so that the server does not have to visit
// the delayed messages.
func (c Cluster) BackupPatterns() []string {
	return []string{
		c.Subject(Delayed, BackupName(c.Stream(Work)+".*.*", "*")),
		c.Subject(Delayed, BackupName(c.Stream(Mail)+".*.*", "*")),
		c.Subject(Delayed, BackupName(c.Stream(Fanout)+".*.*.*", "*")),
	}
}
