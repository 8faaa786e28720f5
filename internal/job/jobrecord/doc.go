// Package jobrecord defines the record of a job and its life cycle. It has no clock and does no I/O.
//
// The record is the job. These rules hold:
//
//   - [Apply] makes every transition. Package jobstore stores its result with a compare-and-swap.
//   - A message only asks a node to look at the record: [Begin] decides whether anything runs.
//   - The record knows its incarnation, which its messages, timers, dead letters and children carry, and its input.
//   - What has to happen outside of the record follows from the record alone: see [Record.Effects]. Package jobstore
//     does it with each write, and package reconcile repeats it if the record does not change afterwards.
//
// The records of earlier releases lack the newer fields, so the zero value of each is safe.
//
// # Running an ID again
//
// There are five ways, and each changes other identifiers. Add no sixth.
//
//	way           cause                                           what changes
//	series        Start with Coalesce or Reusable                 the job's ID, because each run has its own record
//	replacement   Start with ReplaceFailed, or by a later parent  Notes.Incarnation, so earlier messages are leftovers
//	continuation  the handler calls Continue                      Life.Round, which names the pages
//	restart       the handler succeeds without a pushed value     Life.Identity too, so the IDs of children are free
//	renewal       PushOrStart finds the job ended                 Life.Renewals too, which names the outcome
//
// # Source files
//
//   - record.go has the record, encoding.go its stored form, input.go the kept message, checkpoints.go the steps and
//     waits, and series.go the pointer of Coalesce and Reusable.
//   - apply.go has the transition function and the effects. phase.go names what a job is doing, and says when its work
//     has stopped.
//   - actions.go has the table of what an operator can do in each phase.
//   - start.go, run.go, wait.go and control.go have the events of starters, of runs, of waits, and of everything else.
//   - flow.go has the waits with several cases and the queues of values, and undo.go the undos, each with its events.
//   - stop.go has the lease of a canceled handler, and receipt.go the signals that are late or were not received.
//   - life.go has what outlasts a continuation, and round.go the events of Continue and PushOrStart.
//   - repeat.go tells a repeated start from new work under a used ID.
//   - replace.go decides whether a job can be replaced, and what is kept of it.
//   - shrink.go reduces a finished job to its ID when the bucket is full.
//   - reconcile.go decides when a record that has not changed needs attention.
package jobrecord
