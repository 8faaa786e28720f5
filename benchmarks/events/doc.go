// Package events compares Publish and Subscribe with plain JetStream consumers and with Watermill on JetStream.
//
// Each contender has the same number of groups, and each member of a group has a connection of its own. Handlers only
// decode the event. The plain consumers acknowledge asynchronously and keep no order per key, which is the best that
// JetStream can do. Watermill has its defaults, plus asynchronous acks and deduplication IDs.
package events
