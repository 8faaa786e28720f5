package wire

import "time"

// Heartbeat tells monitors which NATS server a member uses. A member writes one every HeartbeatInterval.
type Heartbeat struct {
	Token string `json:"token"` // identifies the incarnation
	// Server and Addr are the ID and address of the member's NATS server. They are empty for an in-process server,
	// which fails together with the member.
	Server string `json:"server,omitempty"`
	Addr   string `json:"addr,omitempty"`
}

// How often heartbeats are written, and when they expire.
const (
	HeartbeatInterval = 5 * time.Second
	HeartbeatTTL      = 15 * time.Second // outlasts a leader election of the bucket, which takes 4 to 9 s
)
