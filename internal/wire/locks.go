package wire

import "strconv"

const (
	// InternalLockPrefix starts the names of the locks that Catga takes for its own work.
	InternalLockPrefix = "catga."
	// PartitionLockPrefix starts the names that [PartitionLock] returns.
	PartitionLockPrefix = InternalLockPrefix + "keys."
	// BackupLock elects the node that takes the periodic backups.
	BackupLock = InternalLockPrefix + "backup"
)

// PartitionLock returns the name of the lock whose holder is the dispatcher of a partition.
func PartitionLock(partition int) string { return PartitionLockPrefix + strconv.Itoa(partition) }

// ScheduleLock returns the name of the lock that prevents overlapping runs of a schedule.
func ScheduleLock(schedule string) string { return InternalLockPrefix + "schedule." + schedule }

// JobsLock returns the name of the lock whose holder reconciles the jobs of some kinds, given a hash of their names.
func JobsLock(kinds string) string { return InternalLockPrefix + "jobs." + kinds }
