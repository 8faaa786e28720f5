package wire

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"
)

// HeaderJobLabel carries one label of a job, as name=value. It may be repeated.
const HeaderJobLabel = "Job-Label"

// HeaderJob carries the incarnation of the job that a message belongs to.
const HeaderJob = "Catga-Job"

// ReplayIDPrefix begins the [HeaderMsgID] of a replayed dead letter.
const ReplayIDPrefix = "replay."

// IsReplayID reports whether a [HeaderMsgID] is that of a replayed dead letter. The IDs that users choose get a scope.
func IsReplayID(id string) bool {
	return strings.HasPrefix(id, ReplayIDPrefix) && !strings.Contains(id, "@")
}

// JobNotesKey is the entry of a record's steps that holds what other nodes may change while the job runs.
const JobNotesKey = "catga:notes"

// JobOutcomePrefix precedes the key of an awaited job in the name of the step that holds its outcome.
const JobOutcomePrefix = "catga:job "

// JobFlowKey is the entry of a record's steps that holds the state of queues, retried steps and undos.
const JobFlowKey = "catga:flow"

// JobLifeKey is the entry of a record's steps that holds its ancestors and what outlasts a continuation. Its prefix keeps
// earlier releases from taking it for a step of the handler.
const JobLifeKey = JobOutcomePrefix + "life"

const (
	// maxJobIDBytes is more than the ID of any job that can be stored.
	maxJobIDBytes = 64<<10 + 1
	jobKeyBytes   = 16

	jobIndexPrefix = "index-"
)

// JobKey returns the key of a job's record in [Jobs]. It is a hash, because an ID is arbitrary text that often comes
// from a client.
func JobKey(id string) string {
	sum := sha256.Sum256([]byte(id[:min(len(id), maxJobIDBytes)]))
	var key [2 * jobKeyBytes]byte
	hex.Encode(key[:], sum[:jobKeyBytes])
	return string(key[:])
}

// IsJobKey reports whether a key of [Jobs] is that of a job's record.
func IsJobKey(key string) bool {
	decoded, err := hex.DecodeString(key)
	return err == nil && len(decoded) == jobKeyBytes
}

// JobInputKey returns the key in [Jobs] of part n of a large input. It has the form of a page's key.
func JobInputKey(record, name string, n int) string { return JobPageKey(record, "i"+name, n) }

// JobReplacedKey returns the key in [Jobs] of the outcome of a job that another one has replaced. It has the form of a
// page's key.
func JobReplacedKey(record, name string) string { return JobPageKey(record, "r"+name, 0) }

// IsJobReplacedKey reports whether a key of [Jobs] is a result of [JobReplacedKey].
func IsJobReplacedKey(key string) bool {
	record, _, found := strings.Cut(key, "-r")
	return found && IsJobKey(record)
}

// JobIndexSpan is the number of sequences of [Jobs] per segment of its index. It is prime, so that two nodes that write
// in turns both get to publish segments.
const JobIndexSpan = 251

// JobIndexKey returns the key of the segment that follows the sequence n*JobIndexSpan in [Jobs].
func JobIndexKey(n uint64) string { return jobIndexPrefix + strconv.FormatUint(n, 10) }

// IsJobIndexKey reports whether a key of [Jobs] is that of a segment of its index.
func IsJobIndexKey(key string) bool { return strings.HasPrefix(key, jobIndexPrefix) }

// JobSweepKey is the key in [Jobs] that records how far finished jobs have been removed ahead of their retention.
const JobSweepKey = "sweep"

// JobCensusKey is the key in [Jobs] that lists the revisions of the unfinished jobs.
const JobCensusKey = "census"

// JobLimitMetadata is the metadata of [Jobs] once a node has raised its size limit for accepted jobs. The value is
// "<limit for new jobs>/<raised limit>", in bytes.
const JobLimitMetadata = "catga.job_limit"
