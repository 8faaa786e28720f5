package wire

import (
	"strconv"
	"strings"
)

const (
	// InternalLockPrefix starts the names of the locks that Catga takes for its own work.
	InternalLockPrefix = "catga."
	// PartitionLockPrefix starts the names that [PartitionLock] returns.
	PartitionLockPrefix = InternalLockPrefix + "keys."
	// BackupLock elects the node that takes the periodic backups.
	BackupLock = InternalLockPrefix + "backup"
	// taskLockPrefix starts the stored names of tasks. EscapeLock cannot return it, because "=ta" is no escape sequence.
	taskLockPrefix = InternalLockPrefix + "=task."
)

// PartitionLock returns the name of the lock whose holder is the dispatcher of a partition.
func PartitionLock(partition int) string { return PartitionLockPrefix + strconv.Itoa(partition) }

// ScheduleLock returns the name of the lock that prevents overlapping runs of a schedule.
func ScheduleLock(schedule string) string { return InternalLockPrefix + "schedule." + schedule }

// JobsLock returns the name of the lock whose holder reconciles the jobs of some kinds, given a hash of their names.
func JobsLock(kinds string) string { return InternalLockPrefix + "jobs." + kinds }

// OutboxLock returns the name of the lock whose holder relays the outbox of a state store.
func OutboxLock(store string) string { return InternalLockPrefix + "outbox." + store }

// EscapeLock returns the stored name of a lock, which [Unescape] reverses. Dot-separated tokens of A-Z a-z 0-9 _ - are
// stored unchanged.
func EscapeLock(name string) (string, error) { return escapeUpTo(maxDottedName, "lock name", name) }

// EscapeTaskKey encodes the key of a task for [TaskLock].
func EscapeTaskKey(key string) (string, error) { return escapeUpTo(maxDottedName, "the key", key) }

// TaskLock returns the stored name of the lock of a task. The name of the spread has the syntax of a kind.
func TaskLock(spread, escapedKey string) string {
	return taskLockPrefix + Dashed(spread) + "." + escapedKey
}

// IsTaskLock reports whether a stored name, or a key of the bucket, belongs to a task.
func IsTaskLock(stored string) bool { return strings.HasPrefix(stored, taskLockPrefix) }

// ticketSuffix takes the place of the permit in the key of a ticket.
const ticketSuffix = ".waiter"

// TicketKey returns the key in the [LockFeed] under which the waiters of a lock announce their tickets.
func TicketKey(stored string) string { return stored + ticketSuffix }

// IsTicketKey reports whether a key or a subject of the [LockFeed] ends with a [TicketKey].
func IsTicketKey(key string) bool { return strings.HasSuffix(key, ticketSuffix) }

// LockOfKey returns the stored name in a key of the bucket, which ends with the number of a permit.
func LockOfKey(key string) string { return key[:max(strings.LastIndexByte(key, '.'), 0)] }
