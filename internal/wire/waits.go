package wire

import (
	"strconv"
	"strings"
)

// The families of the stream [Waits]. They correspond to [Delayed] and [Due].
const (
	Timer Family = "wait"  // <name> of the timer of a suspended job
	Woken Family = "woken" // <destination> of a job whose wait is over
)

// HeaderJobWait has the name of the timer that a job's message was last stored as.
const HeaderJobWait = "Job-Wait"

// HeaderTimerDue is on the message of a timer that a node has fired instead of the server. It has the timer's [HeaderSchedule].
const HeaderTimerDue = "Catga-Timer-Due"

// SchedulePurge is the [HeaderScheduleNext] that removes the schedule named in [HeaderScheduler].
const SchedulePurge = "purge"

// WaitsCreatedSubject returns where a node announces that the stream [Waits] exists.
func (c Cluster) WaitsCreatedSubject() string { return c.TouchSubject(Waits, "created") }

// JobPageKey returns the key in [Jobs] of page n of the job whose record has the key record.
func JobPageKey(record, generation string, n int) string {
	return record + "-" + generation + "-" + strconv.Itoa(n)
}

// ParseJobPageKey returns the key of the record to which a page belongs. It returns false for any other key of [Jobs].
func ParseJobPageKey(key string) (record string, ok bool) {
	record, _, ok = strings.Cut(key, "-")
	return record, ok && IsJobKey(record)
}

// JobSlotKey returns the key in [Jobs] of value n of a job's queue. It has the form of a page's key.
func JobSlotKey(record, incarnation, queue string, n int) string {
	return JobPageKey(record, incarnation+"q"+JobKey(queue), n)
}

// JobPushMarkerKey returns the key in [Jobs] that remembers the ID of a push. It has the form of a page's key.
func JobPushMarkerKey(record, incarnation, queue, idHash string) string {
	return JobPageKey(record, incarnation+"u"+JobKey(idHash+queue), 0)
}
