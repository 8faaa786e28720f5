package packedjob

import (
	"bytes"
	"crypto/rand"
	"encoding/json"

	"github.com/catga/catga-go/internal/wire"
)

// cancelOpening has the length of opening, so that one SQL expression finds both kinds of rows.
const cancelOpening = `{"job_end":"`

// Cancel is a row that cancels a job. Its subject is that of no message.
type Cancel struct {
	Key   string `json:"job_end"` // must be the first field
	ID    []byte `json:"job_id"`  // need not be valid UTF-8
	Token string `json:"token"`   // tells a repeat of this cancellation from another one
}

// PackCancel returns the data of a row that cancels the job with the given ID.
func PackCancel(id string) []byte {
	data, _ := json.Marshal(Cancel{Key: wire.JobKey(id), ID: []byte(id), Token: rand.Text()}) // These types cannot fail.
	return data
}

// CancelPrefix returns the beginning of every row that cancels the job with the given key.
func CancelPrefix(key string) []byte { return []byte(cancelOpening + key) }

// IsCancel reports whether a row cancels a job.
func IsCancel(data []byte) bool { return bytes.HasPrefix(data, []byte(cancelOpening)) }

// KeyOf returns the key of the job that a row starts or cancels, or "" for a plain message.
func KeyOf(data []byte) string {
	if len(data) < PrefixLen || !Is(data) && !IsCancel(data) {
		return ""
	}
	return string(data[len(opening):PrefixLen])
}

// OppositePrefix returns the prefix of the rows that a row must not overtake, whatever their subjects: the cancellations
// of a job that it starts, or the starts of a job that it cancels.
func OppositePrefix(data []byte) []byte {
	if IsCancel(data) {
		return Prefix(KeyOf(data))
	}
	return CancelPrefix(KeyOf(data))
}
