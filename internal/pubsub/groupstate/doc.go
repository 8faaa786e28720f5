// Package groupstate holds the stored state of consumer groups, and the operations on it that need no running group.
// Package routing/internal/groups delivers the events.
//
//	position.go     Which events has a subscription handled?
//	exclude.go      Which dropped events and replayed dead letters does it pass over?
//	hold.go         Which events does it keep in a full stream?
//	checkpoint.go   How are the positions of a group stored and changed?
//	bounds.go       Which events does a stream retain, and for how much longer?
//	seek.go         How is a group rewound, skipped forward or unsubscribed?
//	manage.go       How is a single event dropped or retried now, and which backlog has lost its nodes?
//	lag.go          How far is a subscription behind, and what has it lost?
//	pattern.go      Which kinds does a pattern match?
package groupstate
