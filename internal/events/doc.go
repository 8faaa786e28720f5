// Package events holds the stored state of consumer groups, and the operations on it that need no running group.
// Package routing/internal/groups delivers the events.
//
//	position.go     Which events has a subscription handled? It has no clock and does no I/O.
//	checkpoint.go   How are the positions of a group stored and changed?
//	bounds.go       Which events does a stream retain, and for how much longer?
//	seek.go         How is a group rewound, skipped forward or unsubscribed?
//	lag.go          How far is a subscription behind, and what has it lost?
//	pattern.go      Which kinds does a pattern match?
package events
