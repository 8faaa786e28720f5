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
