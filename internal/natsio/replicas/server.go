package replicas

// ServerState is the health of a server.
type ServerState string

// The states of a server.
const (
	Up      ServerState = "up"
	Lagging ServerState = "lagging" // Some of its replicas are not current.
	Stalled ServerState = "stalled" // It is running but ignores the leaders, as a server does at its storage limit.
	Down    ServerState = "down"    // It has stopped, or the other servers cannot reach it.
)

// Evidence sums up what the leaders of several groups report about one server.
type Evidence struct {
	IsHeard   bool // It has given a sign of life.
	Followers int  // its replicas in groups that other servers lead
	Lost      int  // those of them that are lost
	KeepingUp int  // those of the rest that keep up
}

// Judge returns the state of the server.
func (e Evidence) Judge() ServerState {
	switch {
	case e.Lost > 0 && !e.IsHeard:
		return Down
	case 2*e.Lost > e.Followers:
		return Stalled
	case e.KeepingUp < e.Followers:
		return Lagging
	}
	return Up
}
