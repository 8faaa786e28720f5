// Package natsconn connects to NATS with settings that suit a long-running service: it reconnects forever, and detects
// a broken connection within seconds.
//
//   - connect.go waits for the first connection and explains why it fails.
//   - backoff.go computes timeouts and delays that grow while attempts fail, and dialer.go applies them to nats.go.
//   - pool.go chooses the server and the address of each attempt, and custom.go does the latter for a custom dialer.
//   - quorum.go decides when to leave a server that has no quorum, and move.go finds another one.
//   - tokens.go tries two tokens during a rotation.
//   - url.go validates URLs and hides their credentials, and remote.go tells whether a server shares the machine.
//   - transport.go tells whether a connection uses sockets, and whether other processes can reach its server.
//   - capacity.go checks that the server accepts enough subscriptions, and hub.go multiplexes subjects over few of
//     them.
//   - log.go logs disconnects, reconnects and asynchronous errors.
package natsconn
