package replicas

// ServerState is the health of a server.
type ServerState string

// The states of a server.
const (
	Up      ServerState = "up"
	Lagging ServerState = "lagging" // Some of its replicas are not current.
	Stalled ServerState = "stalled" // It is running but ignores the leaders, as it does with a full or hung disk.
	Down    ServerState = "down"    // It has stopped, or the other servers cannot reach it.
)

// Evidence sums up what the leaders of several groups report about one server.
type Evidence struct {
	IsRunning bool // It has answered a ping.
	IsHeard   bool // It has given a sign of life.
	Followers int  // its replicas in groups that other servers lead
	Lost      int  // those of them that are lost
	KeepingUp int  // those of the rest that keep up
}

// Judge returns the state of the server. One whose disk hangs falls silent only in the groups that are written to. A broken route
// does not look like that for long, because it causes elections until the leaders reach everyone.
func (e Evidence) Judge() ServerState {
	switch {
	case e.Lost > 0 && !e.IsHeard:
		return Down
	case e.Lost > 0 && e.IsRunning, 2*e.Lost > e.Followers:
		return Stalled
	case e.KeepingUp < e.Followers:
		return Lagging
	}
	return Up
}
