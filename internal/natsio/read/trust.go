package read

import (
	"time"

	"github.com/catga/catga-go/internal/wire"
)

// This file decides for how long a leader is trusted. It has no clock and does no I/O.
//
// Embedded servers can have different election timeouts, and any of them can restart with the shortest one. A follower is
// therefore certain not to campaign only for the shortest timeout after it has answered its leader. Its own timeout counts
// only while pings show that the same process is still running.

// A lease is three quarters of an election timeout. The rest allows for the time that the reply of a follower has taken.
const (
	shortestLease = wire.ShortestElectionTimeout * 3 / 4
	// longestLease also judges liveness: whatever its timers, an idle leader hears from its followers within that time.
	longestLease = wire.StockElectionTimeout * 3 / 4
)

func leaseFor(electionTimeout time.Duration) time.Duration { return electionTimeout * 3 / 4 }

// trust says how long a leader's contact with its followers counts.
type trust struct {
	lease      time.Duration // No follower campaigns within this time after its contact.
	incumbency time.Duration // No follower is known to campaign within this time, although a silent one might.
}

// serverTimer is what pings have shown of a server. Its times are local, and the zero value stands for no ping.
type serverTimer struct {
	process string // the ID of the server, which changes when it restarts
	timeout time.Duration

	runsFrom, runsUntil time.Time // The process was running between these times.
	pinged              time.Time // It is later than runsUntil if the latest ping got no reply.
}

// withReply returns what is known after a process has answered a ping.
func (s serverTimer) withReply(process string, timeout time.Duration, asked, answered time.Time) serverTimer {
	if process != s.process {
		s = serverTimer{process: process, timeout: timeout, runsFrom: answered}
	}
	s.runsUntil = asked
	s.pinged = asked
	return s
}

// leaseAfter returns how long the server is certain not to campaign after a contact with its leader.
func (s serverTimer) leaseAfter(contact time.Time) time.Duration {
	mayHaveHadPredecessor := s.runsFrom.After(contact.Add(shortestLease))
	if mayHaveHadPredecessor || s.runsUntil.Before(contact) {
		return shortestLease
	}
	return min(leaseFor(s.timeout), s.runsUntil.Sub(contact)+shortestLease)
}

// isWorthPinging reports whether a ping might extend the lease after a contact beyond a time. A server that has died
// costs only one ping, because it has no further contact.
func (s serverTimer) isWorthPinging(contact, at time.Time) bool {
	if s.pinged.Before(contact) {
		return true
	}
	hasAnswered := s.runsUntil.Equal(s.pinged)
	s.runsUntil = at
	return hasAnswered && s.leaseAfter(contact) > at.Sub(contact)
}

// judgeTrust returns the trust in a leader that has heard from all its followers since contact, and whether a ping is needed
// for the lease to cover a time. own is the election timeout of the reader's server.
func judgeTrust(own time.Duration, followers []serverTimer, contact, at time.Time) (t trust, needsPing bool) {
	t = trust{lease: longestLease, incumbency: leaseFor(own)}
	age := at.Sub(contact)
	mayExtend := age < longestLease
	for _, f := range followers {
		t.lease = min(t.lease, f.leaseAfter(contact))
		if f.timeout > 0 {
			t.incumbency = min(t.incumbency, leaseFor(f.timeout))
		}
		mayExtend = mayExtend && f.isWorthPinging(contact, at)
	}
	return t, mayExtend && t.lease <= age
}
