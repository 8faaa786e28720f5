// Package topics follows the messages of topics, as "tail -f" follows a file. All followers of a topic on one node
// share a single subscription, and no JetStream consumer is needed.
//
// The server republishes each stored message over core NATS, together with the sequence number of the previous message
// in the same topic. A node uses that number to detect gaps, and reads the missing messages from the stream. It also
// polls for the last message of each topic twice a second, because a new stream leader does not republish the messages
// that its predecessor stored.
//
//   - stream.go configures and creates the stream.
//   - topics.go registers followers and runs their loop.
//   - recent.go caches the latest messages of a topic for all its followers.
//   - read.go reads the messages that are not in the cache.
//   - start.go resolves the position at which a follower starts.
//   - request.go bounds and retries the requests of followers.
//   - poll.go finds messages that were not republished.
//   - list.go lists the topics that have messages.
package topics
