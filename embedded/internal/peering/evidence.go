package peering

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/embedded/internal/natsimpl/routegate"
)

// This file chooses the one cause that a waiting server reports. It has no clock and does no I/O.

// electionTimeout is how long servers that seem to be a quorum get to elect a leader. Empty servers do not count toward it.
const electionTimeout = 12 * time.Second

// evidence is what a server knows about peers that are not connected.
type evidence struct {
	own                routegate.Identity
	contacts           []routegate.Contact
	connected, servers int
	uptime             time.Duration

	// These fields are set if the server has data and knows no leader.
	voters        int
	missingVoters []string
}

// explain names the most specific cause. It mentions replacing servers only if nothing responds at their addresses, because
// a peer that refuses this server has its disk.
func (e evidence) explain() string {
	worst := slices.MaxFunc(e.contacts, func(a, b routegate.Contact) int { return cmp.Compare(a.Outcome, b.Outcome) }).Outcome
	var affected []string
	for _, c := range e.contacts {
		switch {
		case c.Outcome != worst:
		case c.Err != nil:
			affected = append(affected, fmt.Sprintf("%s (%v)", c.Addr, c.Err))
		default:
			affected = append(affected, c.Addr)
		}
	}
	addrs := strings.Join(affected, ", ")
	switch worst {
	case routegate.Accepted:
		return fmt.Sprintf("all peers respond, and %d of %d servers are connected: check that Cluster.Peers lists different servers",
			e.connected, e.servers)
	case routegate.Unreachable:
		return fmt.Sprintf("waiting for the servers %s: %s%s", addrs, worst.Explain(e.own), e.describeLostQuorum())
	}
	return fmt.Sprintf("no route to %s: %s", addrs, worst.Explain(e.own))
}

func (e evidence) describeLostQuorum() string {
	mayElect := 2*len(e.missingVoters) < e.voters && e.uptime < electionTimeout
	if len(e.missingVoters) == 0 || mayElect {
		return ""
	}
	return fmt.Sprintf("; the quorum is lost: only if the disks of %s are gone, start a server with the same Name and an empty Dir for each",
		strings.Join(e.missingVoters, " and "))
}
