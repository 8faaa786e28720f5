package jobrecord

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"time"
)

// State is a stage in the life cycle of a job. It is empty if there is no job.
type State string

// The states of a job.
const (
	Waiting  State = "waiting"
	Running  State = "running"
	Done     State = "done"
	Failed   State = "failed"
	Canceled State = "canceled"
)

// Ended reports whether the job is done, failed or canceled.
func (s State) Ended() bool { return s == Done || s == Failed || s == Canceled }

// IsKnown reports whether s is one of the five states.
func (s State) IsKnown() bool { return s == Waiting || s == Running || s.Ended() }

// Record is the stored form of a job. Copies share its maps, slices and pointers, so those are replaced and never
// modified.
type Record struct {
	ID string `json:"id"`
	// RawID is the ID if that is not valid UTF-8, which JSON would alter.
	RawID  []byte            `json:"raw_id,omitempty"`
	Kind   string            `json:"kind"`
	Labels map[string]string `json:"labels,omitempty"`
	State  State             `json:"state"`

	// These fields describe the current or last run.
	Node            string          `json:"node,omitempty"`
	NodeIncarnation uint64          `json:"incarnation,omitempty"`
	Run             string          `json:"run,omitempty"` // identifies the run that owns the job, if one does
	Attempt         int             `json:"attempt,omitempty"`
	Progress        json.RawMessage `json:"progress,omitempty"`
	Result          json.RawMessage `json:"result,omitempty"`
	Error           string          `json:"error,omitempty"`
	Code            int             `json:"code,omitempty"`
	WaitsFor        string          `json:"waits_for,omitempty"`
	// Step names the step or undo that is running, or in which the last attempt has failed. It only informs operators.
	Step string `json:"step,omitempty"`
	// Snoozed reports that the last run has snoozed.
	Snoozed bool `json:"snoozed,omitempty"`
	// Woken reports that the wait has ended early, so that its timer has to be fired.
	Woken bool `json:"woken,omitempty"`
	// Due is when the job's message is due, if it is known to be delayed.
	Due time.Time `json:"due,omitzero"`
	// RetryAt is when the backoff after a failed attempt ends, and MaxAttempts is how many attempts the retry policy
	// allows, or 0 if it has no limit. Both only inform operators.
	RetryAt     time.Time `json:"retry_at,omitzero"`
	MaxAttempts int       `json:"max_attempts,omitempty"`

	Checkpoints // the first ones; later ones are in pages

	// Retention and DiscardInput are the options of the node that last ran the job.
	Retention    time.Duration `json:"retention,omitempty"`
	DiscardInput bool          `json:"discard_input,omitempty"`
	// Keep is until when the record must exist, because a message or dead letter of a predecessor may still arrive.
	Keep time.Time `json:"keep,omitzero"`

	Input Input `json:"input,omitzero"`
	// Digests identify the job's message as its sender and its handlers have seen it, which differ if their types do.
	Digests []string `json:"digests,omitempty"`
	// StartedBy is empty if an earlier release has written the record. Its stored name is short because every job has it.
	StartedBy Origin `json:"by,omitempty"`
	// Key is the ordering key of the job's message.
	Key string `json:"key,omitempty"`
	// Sent is when the message of the last run was sent, in Unix milliseconds, if that message has no incarnation.
	Sent int64 `json:"sent,omitempty"`

	// Starter is set while the start that wrote the record may still withdraw it.
	Starter string `json:"starter,omitempty"`
	// Outbox reports that the job has not run, and that whoever holds its packed form sends its message.
	Outbox bool `json:"outbox,omitempty"`
	// Resends counts the messages that the reconciler has sent since the last run.
	Resends int `json:"resends,omitempty"`
	// Extended is when the reconciler has last extended the retention, in Unix milliseconds. A run resets it.
	Extended int64 `json:"extended,omitempty"`
	// Doubled reports that the job may have two messages: see MayHaveTwoMessages.
	Doubled bool `json:"doubled,omitempty"`
	// Lost reports that the job has failed, and that neither its message nor its dead letter could be found.
	Lost bool `json:"lost,omitempty"`
	// Reopened is when the job was last retried after it had failed, in Unix milliseconds.
	Reopened int64 `json:"reopened,omitempty"`
	// Letter is the sequence of the dead letter that was last replayed, or that the previous job with this ID has left.
	// Replaying is set from a replay until a run begins. Without it, the letter is obsolete.
	Letter    uint64 `json:"letter,omitempty"`
	Replaying bool   `json:"replaying,omitempty"`

	// StopsBy is until when the handler of a canceled job counts as running: see [Linger].
	StopsBy time.Time `json:"stops_by,omitzero"`
	// Acknowledged reports that the message of a canceled job is gone, so that the record may be removed early.
	Acknowledged bool `json:"acked,omitempty"`
	// Deleted hides a canceled job. Its record has to stay, because its message may still be queued and must not run.
	Deleted bool `json:"deleted,omitempty"`
	// Tombstone marks what remains of any other deleted job.
	Tombstone bool `json:"reused,omitempty"`
	// Shelved is the state of a record that a crash of NATS has revived: see [Record.Shelve].
	Shelved State `json:"shelved,omitempty"`

	Created  int64     `json:"created,omitempty"` // in Unix milliseconds
	Attempts []Attempt `json:"attempts,omitempty"`
	// Ended is when an awaited or shrunk job has ended, in Unix microseconds.
	Ended int64 `json:"ended,omitempty"`
	// EndRevision is the revision with which the job has ended, if [Extend] or [Shrink] has rewritten it since.
	EndRevision uint64 `json:"end_revision,omitempty"`

	// Series is set if the record is not a job, but the pointer of a series.
	Series Series `json:"series,omitzero"`

	Notes Notes `json:"-"`
	Flow  Flow  `json:"-"`
	Life  Life  `json:"-"`
	// Revision and Changed are the sequence and the server's timestamp of the stored record. They are zero if there is
	// none.
	Revision uint64    `json:"-"`
	Changed  time.Time `json:"-"`
	// Expires is when the server removes the stored record, if its job has ended.
	Expires time.Time `json:"-"`
}

// Notes is the part of a record that is stored as an entry of the steps, because the first releases drop unknown fields
// but keep all steps.
type Notes struct {
	// Incarnation distinguishes the job from others that have had its ID. A job that an earlier release has started gets
	// one when it first needs it.
	Incarnation string `json:"generation,omitempty"`
	// Parent and ParentIncarnation identify the job whose handler started this one.
	Parent            string `json:"parent,omitempty"`
	ParentIncarnation string `json:"parent_generation,omitempty"`
	// Paged reports that new checkpoints go to pages, of which at least Pages have been stored.
	Paged bool `json:"paged,omitempty"`
	Pages int  `json:"pages,omitempty"`
	// Wait is the job's current or most recent wait.
	Wait Wait `json:"wait,omitzero"`
	// Signals holds the outcome of each signal, by the key of its name.
	Signals map[string]SignalOutcome `json:"signals,omitempty"`
	// Waiters holds the timers of the jobs that wait for this one, by the hash of their IDs. See also [noTimer].
	Waiters map[string]string `json:"waiters,omitempty"`
	// Awaited reports that a job which is not among the Waiters needs the outcome of this one.
	Awaited bool `json:"awaited,omitempty"`
	// Body replaces the body of a coalesced run that has become a dead letter on a node of format 2.
	Body *EncodedBody `json:"body,omitempty"`
	// CancelChildren reports that the job was canceled together with its children.
	CancelChildren bool `json:"cancel_children,omitempty"`
}

// IncarnationLength is the number of base32 characters in [Notes.Incarnation].
const IncarnationLength = 12

// Attempt is an entry in the timeline of a job. Its times are in Unix milliseconds.
type Attempt struct {
	Number int    `json:"n"`
	Node   string `json:"node"`
	Began  int64  `json:"at"`
	Failed int64  `json:"failed,omitempty"`
	Error  string `json:"error,omitempty"`
	Step   string `json:"step,omitempty"` // in which it has failed
}

// IsRejection reports whether an error code makes a failure final.
func IsRejection(code int) bool { return code > 0 && code < http.StatusInternalServerError }

// IsJob reports whether the record is that of a job that callers can see.
func (r *Record) IsJob() bool { return r.State != "" && !r.Deleted && !r.IsPointer() }

// IsActive reports whether the job is waiting or running.
func (r *Record) IsActive() bool { return r.State == Waiting || r.State == Running }

// IsFinal reports whether the job can never run again. A job whose message is a dead letter can still be retried.
func (r *Record) IsFinal() bool {
	return r.State.Ended() && (r.State != Failed || IsRejection(r.Code) || r.Flow.Undo.Done)
}

// IsRetryable reports whether the job has failed, but not for good.
func (r *Record) IsRetryable() bool { return r.State == Failed && !r.IsFinal() }

// IsUntouched reports whether the job is waiting for its first run.
func (r *Record) IsUntouched() bool { return r.State == Waiting && r.Attempt == 0 }

// MayHaveTwoMessages reports whether a run has to store that it has begun before it calls the handler. An earlier release
// that repeats a start says so only by clearing Starter.
func (r *Record) MayHaveTwoMessages() bool { return r.Doubled || r.IsUntouched() && r.Starter == "" }

// MayHaveCheckpoints reports whether a run has to load the checkpoints of the job, which may be in pages.
func (r *Record) MayHaveCheckpoints() bool {
	return !r.IsEmpty() || r.Notes.Paged || r.Notes.Wait.Timer != "" || r.Flow.Queues != nil
}

// IsAwaited reports whether another job may need the outcome of this one.
func (r *Record) IsAwaited() bool {
	return r.Notes.Parent != "" || r.Notes.Awaited || len(r.Notes.Waiters) > 0
}

// EndedAt returns when a job has ended.
func (r *Record) EndedAt() time.Time {
	if r.Ended != 0 {
		return time.UnixMicro(r.Ended).UTC()
	}
	return r.Changed
}

// IsOtherIncarnation reports whether the record is known to belong to another job than the given incarnation of its ID.
func (r *Record) IsOtherIncarnation(incarnation string) bool {
	// The ID of a run is never reused. A node of format 2 can give a run another incarnation than its message has.
	return differ(r.Notes.Incarnation, incarnation) && SeriesIDOf(r.ID) == ""
}

// IsChildOf reports whether the job was started by the given incarnation of a parent.
func (r *Record) IsChildOf(parent, incarnation string) bool {
	return r.Notes.Parent == parent && !differ(r.Notes.ParentIncarnation, incarnation)
}

// differ compares two incarnations. An empty one is unknown, and matches any other.
func differ(a, b string) bool { return a != "" && b != "" && a != b }

const (
	// MinRetention is the deduplication window of messages.
	MinRetention = 2 * time.Minute
	// FinalRetention is the default retention of a job that is done or rejected.
	FinalRetention = 24 * time.Hour
	// LongRetention is that of any other job, and of dead letters.
	LongRetention = 30 * 24 * time.Hour
	// MaxDelay caps the delays that extend a retention. The server's expiry times overflow in the year 2262.
	MaxDelay = 200 * 365 * 24 * time.Hour
)

// TTL returns how long the server retains the record after a write.
func (r *Record) TTL(now time.Time) time.Duration {
	var ttl time.Duration
	switch {
	case r.State == "": // A tombstone outlasts the deduplication window of the job's first message.
		ttl = max(r.Retention, MinRetention+time.Minute)
	case !r.IsFinal(), r.State == Canceled, r.EndRevision != 0: // The message of a canceled job may still be queued.
		ttl = max(r.Retention, LongRetention+max(r.Due.Sub(now), 0))
	case r.IsAwaited():
		ttl = max(r.Retention, FinalRetention)
	default:
		ttl = cmp.Or(r.Retention, FinalRetention)
	}
	return max(ttl, r.Keep.Sub(now))
}

// DueAfter returns the value of [Record.Due] for a delay.
func DueAfter(now time.Time, delay time.Duration) time.Time {
	if delay <= 0 {
		return time.Time{}
	}
	return now.Add(min(delay, MaxDelay)).UTC()
}

// WithEntry returns a copy of m that has one more entry.
func WithEntry[V any](m map[string]V, key string, value V) map[string]V {
	all := make(map[string]V, len(m)+1)
	maps.Copy(all, m)
	all[key] = value
	return all
}
