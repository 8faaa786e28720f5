package wire

// OutboxKindPrefix begins the kind of the call that looks up a job in an outbox. The name of the database follows.
const OutboxKindPrefix = "catga.outbox."

const (
	// HeaderJobSeries marks the message of one run of a job whose ID can be used again: "coalesce" or "reusable".
	HeaderJobSeries = "Job-Series"
	// HeaderStartOnly is never sent. It is reserved, so every operation but the start of a job refuses an option that
	// sets it, with an error that quotes the name.
	HeaderStartOnly = "Catga-Option-Is-Only-For-jobs.Start"
)

// CancelJobSubject returns the subject of the outbox rows that cancel a job. Nothing is published there.
func (c Cluster) CancelJobSubject() string { return c.Absolute("cancel-job") }

// CancelReceiptID returns the ID of the record that names the jobs to which a cancellation from an outbox applies. No
// job has an ID that begins with a space.
func CancelReceiptID(token string) string { return " cancel " + token }
