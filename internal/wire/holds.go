package wire

import "strings"

// HoldSubject returns where a backup asks all nodes to hold or release their writes.
func (c Cluster) HoldSubject() string { return c.Subject(Touch, "hold") }

// HoldReplySubject returns where the nodes answer one such request. Unlike an inbox, it is open to every node's user.
func (c Cluster) HoldReplySubject(random string) string { return c.Subject(Touch, "held."+random) }

// BackupStatusSubject returns where the outcome of the periodic backups is stored.
func (c Cluster) BackupStatusSubject() string { return c.Subject(Delayed, "backups") }

// BaselineSubject returns where the length of a spread's list is stored. spread may be a wildcard, or empty for the prefix.
func (c Cluster) BaselineSubject(spread string) string { return c.Subject(Delayed, "baseline."+spread) }

// IsStateStream reports whether a stream backs a state store of any cluster.
func IsStateStream(name string) bool {
	return strings.HasPrefix(name, bucketStreamPrefix+stateBucketPrefix)
}

// IsBucketStream reports whether a stream backs any KV bucket.
func IsBucketStream(name string) bool { return strings.HasPrefix(name, bucketStreamPrefix) }

// IsMembershipStream reports whether a stream holds the members, heartbeats or locks of any cluster.
func IsMembershipStream(name string) bool {
	_, l, ok := ParseStream(name)
	return ok && (l.Stream == Members || l.Stream == Heartbeats || l.Stream == Locks)
}

// IsProbeStream reports whether a stream is a [Cluster.StorageProbe] or a [ReadinessProbe].
func IsProbeStream(name string) bool {
	readiness, _ := ReadinessProbe("")
	return strings.HasPrefix(name, readiness) || strings.HasPrefix(name, Cluster("").StorageProbe())
}

// BucketOf returns the bucket that stores a subject. It returns false if the subject is not that of a key.
func BucketOf(subject string) (Bucket, bool) {
	rest, ok := strings.CutPrefix(subject, bucketKeyPrefix)
	name, _, _ := strings.Cut(rest, ".")
	return Bucket(name), ok
}

// IsCheckpointSubject reports whether a subject holds the state of a dispatcher in any cluster.
func IsCheckpointSubject(subject string) bool {
	cluster, _, _ := strings.Cut(strings.TrimPrefix(subject, subjectPrefix), ".")
	family, _ := Cluster(cluster).ParseSubject(subject)
	return family == Checkpoint || family == LaneState
}
