// Package provision creates, checks and updates the JetStream streams of a cluster.
//
// Ensure never changes a size or an age limit that somebody has chosen. If another setting would break a guarantee, the
// error contains the command that fixes it. Any number of nodes may create the same streams concurrently. A stream that has
// started below its default size grows as it fills, unless it removes old messages when it is full.
//
//   - ensure.go finds the missing streams, create.go creates them, and replicas.go chooses their replicas.
//   - plan.go chooses their first sizes. claims.go and size.go say what each stream wants, survey.go collects the limits,
//     and measure.go finds out how much storage the servers have.
//   - growth.go enlarges a stream before a write, as growthrule.go decides.
//   - settle.go gives a final size to the streams that an earlier release let grow, and that must not.
//   - limits.go validates the limits that users choose, and update.go changes them on an existing stream.
//   - features.go turns on the optional settings that an existing stream lacks.
//   - change.go makes every change of a stream, and confirm.go makes sure that growth does not undo it.
//   - preflight.go asks the servers before a change, and placement.go interprets their answer. audit.go hears a late refusal.
//   - layout.go turns an entry of wire.Layout into a stream configuration, and compare.go checks an existing one.
//   - filesystem.go probes which file names the server can store, and naming.go chooses consumer names that fit.
//   - elsewhere.go detects a second JetStream that stores the same messages.
package provision
