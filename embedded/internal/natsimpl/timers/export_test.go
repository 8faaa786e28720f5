package timers

import "time"

// Variables returns those of nats-server.
func Variables() []*time.Duration {
	return []*time.Duration{&minElectionTimeout, &maxElectionTimeout, &heartbeatInterval}
}
