// Package packedjob defines how the starts and cancellations of jobs are stored in an outbox, in which order they leave
// it, and how package jobs asks package sqltx about them.
//
// A packed job is the JSON of a packed message with two more fields at its beginning:
//
//	{"job_key":"<hash of the job's ID>","job":{...},"to":...}
//
// The key has a fixed position and length, so that SQL can find a job without a column of its own.
package packedjob

import (
	"bytes"
	"encoding/json"
	"slices"
)

const (
	opening = `{"job_key":"`
	keyLen  = 32

	// PrefixLen is the length of the result of Prefix.
	PrefixLen = len(opening) + keyLen
)

// Prefix returns the beginning of every packed job that has the given key.
func Prefix(key string) []byte { return []byte(opening + key) }

// Is reports whether the data of a packed message belongs to a job.
func Is(data []byte) bool { return bytes.HasPrefix(data, []byte(opening)) }

// Wrap adds a job to the data of a packed message. Both are JSON objects.
func Wrap(key string, job, message []byte) []byte {
	return slices.Concat(Prefix(key), []byte(`","job":`), job, []byte(","), message[1:])
}

// Reply is the reply to a lookup, which is a call whose body is the key of a job as a JSON string.
type Reply struct {
	// First and Last are the lowest and the highest ID of the committed rows that start the job, or 0 if there are none.
	First int64 `json:"first,omitempty"`
	Last  int64 `json:"last,omitempty"`
	// Job is the field "job" of the first row. It is empty if the row was relayed during the lookup, or if a
	// cancellation of the job is waiting too. The caller then has to wait for the relay.
	Job json.RawMessage `json:"job,omitempty"`
}
