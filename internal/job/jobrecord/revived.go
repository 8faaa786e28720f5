package jobrecord

// IsCounted reports whether package census has to list the record. Those are the records that could run, and that are
// retained for longer than their successors may be. A job that is done or rejected is not counted.
func (r *Record) IsCounted() bool {
	return r.State.IsKnown() && (!r.IsFinal() || r.State == Canceled)
}

// Shelve returns what replaces a revived record. Every release takes that for the absence of a job. It keeps all the rest,
// so that [Record.Unshelve] can undo a mistake.
func (r *Record) Shelve() Record {
	shelved := *r
	shelved.Shelved = r.State
	shelved.State = ""
	return shelved
}

// Unshelve restores the state of a record that was shelved. [Record.Shelved] stays set until an event is applied.
func (r *Record) Unshelve() {
	if r.State == "" {
		r.State = r.Shelved
	}
}
