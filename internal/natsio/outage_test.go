package natsio

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPollDelayGrowsAfterAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pacer
		p.SetElectionTimeout(time.Second)
		lastContact := time.Now().Add(-time.Second)
		for second, seconds := range []time.Duration{0, 0, 0, 0, 1, 2, 3, 3} {
			p.RecordNoLeader()
			p.RecordQuorum(lastContact) // A leader that is cut off still reports it.
			if got, want := p.PollDelay(), seconds*time.Second; got > want || got < want*3/4 {
				t.Errorf("PollDelay() after %d s = %v, want %v or up to a quarter less", second, got, want)
			}
			time.Sleep(time.Second) // The time is fake.
		}

		time.Sleep(time.Minute) // The connection stops asking.
		p.RecordNoLeader()
		if got := p.PollDelay(); got != 0 {
			t.Errorf("PollDelay() at the start of a later failover = %v, want 0", got)
		}
	})
}

func TestFirstLeaderEndsTheBackoffOfPollsButNotOfALargeCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pacer
		p.SetElectionTimeout(time.Second)
		p.SetMembers(t, 150)
		for range 5 {
			p.RecordNoLeader()
			time.Sleep(time.Second) // The time is fake.
		}

		p.RecordQuorum(time.Now())
		if delay := p.PollDelay(); delay != 0 || !p.IsSlowing() {
			t.Errorf("PollDelay() = %v and IsSlowing() = %t, want 0 and true", delay, p.IsSlowing())
		}
	})
}
