package read

import (
	"testing"
	"time"
)

func TestLeaderIsTrustedForTheShortestPossibleTimeout(t *testing.T) {
	const ms = time.Millisecond
	contact := time.Unix(1e9, 0)
	answer := func(s serverTimer, process string, timeout, at time.Duration) serverTimer {
		return s.withReply(process, timeout, contact.Add(at), contact.Add(at))
	}
	running := func(timeout, until time.Duration) serverTimer {
		return answer(answer(serverTimer{}, "first", timeout, -time.Hour), "first", timeout, until)
	}
	unreachable := running(4000*ms, -time.Minute)
	unreachable.pinged = contact.Add(400 * ms)
	for _, c := range []struct {
		what       string
		follower   serverTimer
		age, lease time.Duration
		needsPing  bool
	}{
		{"a fresh contact", serverTimer{}, 100 * ms, 375 * ms, false},
		{"an unknown server", serverTimer{}, 500 * ms, 375 * ms, true},
		{"a server that may have restarted", running(4000*ms, -time.Minute), 500 * ms, 375 * ms, true},
		{"a server that may restart", running(4000*ms, 1000*ms), 1000 * ms, 1375 * ms, false},
		{"an expired ping", running(4000*ms, 1000*ms), 1500 * ms, 1375 * ms, true},
		{"the stock timeout", running(4000*ms, 2900*ms), 2900 * ms, 3000 * ms, false},
		{"a shorter timeout than the reader's", running(1000*ms, 700*ms), 900 * ms, 750 * ms, false},
		{"a restart with a shorter timeout", answer(running(4000*ms, 0), "second", 500*ms, 300*ms), 400 * ms, 375 * ms, false},
		{"a restart with a longer timeout", answer(running(500*ms, 0), "second", 4000*ms, 900*ms), 900 * ms, 375 * ms, false},
		{"an unreachable server", unreachable, 700 * ms, 375 * ms, false},
		{"a contact that no timeout covers", serverTimer{}, 3000 * ms, 375 * ms, false},
	} {
		followers := []serverTimer{c.follower, running(4000*ms, c.age)}
		got, needsPing := judgeTrust(4000*ms, followers, contact, contact.Add(c.age))
		if got.lease != c.lease || needsPing != c.needsPing {
			t.Errorf("%s: the lease is %v and needsPing is %v, want %v and %v", c.what, got.lease, needsPing, c.lease, c.needsPing)
		}
	}
	if got, _ := judgeTrust(4000*ms, []serverTimer{{}, running(1000*ms, 0)}, contact, contact); got.incumbency != 750*ms {
		t.Errorf("a quorum counts as recent for %v beside a server with a timeout of 1s", got.incumbency)
	}
}

func TestLivenessIsJudgedByTheLongestTimeout(t *testing.T) {
	renewal, asOf := AllowAge(t.Context(), 3*time.Second)
	start := asOf()
	contact, incumbency := start.Add(-2*time.Second), leaseFor(time.Second)
	if !toleranceOf(renewal).accept(contact, start, incumbency) {
		t.Error("a caller that learns the age gets no answer from a slow leader")
	}
	if toleranceOf(allowIncumbent(t.Context())).accept(contact, start, incumbency) {
		t.Error("a leader that may have a successor confirms an absence")
	}
}
