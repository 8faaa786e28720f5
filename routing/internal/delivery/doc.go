// Package delivery decides what happens to one durable message, whichever engine delivers it. Packages queue, keys and
// groups decide which message goes next and where, and leave the rest to this package.
//
// Where to look:
//
//   - May a message run, or is it a poison message or one that has failed for good? admit.go.
//   - How are the neighbors of a poison message protected? quarantine.go.
//   - When does a message expire because no node handles it? expiry.go.
//   - How does a worker run a message that a dispatcher has assigned, and what does it report? executor.go.
package delivery
