package trust

import (
	"testing"
	"time"
)

func TestBeginRenewal(t *testing.T) {
	begin := time.Unix(1000, 0)
	at := func(ms int) time.Time { return begin.Add(time.Duration(ms) * time.Millisecond) }
	// After slow, the trust lasts until 2,350 ms, and a renewal is due after 1,300 ms.
	slow := func(t *Trust) { t.Answered(at(100), at(1000)) }
	pending := func(t *Trust) { slow(t); t.BeginRenewal(at(1310)) }
	full := Renewal{Confirm: true, Probes: 3}
	for _, c := range []struct {
		what string
		do   func(*Trust)
		now  int
		want Renewal
	}{
		{"the evidence is recent", func(*Trust) {}, 1200, Renewal{}},
		{"the replies have stopped", func(*Trust) {}, 1210, full},
		{"so have those of the bucket", func(t *Trust) { t.BeginRenewal(at(1210)) }, 1660, full},
		{"the trust has expired", func(*Trust) {}, 2250, Renewal{Confirm: true}},
		{"the replies are slow", slow, 1310, Renewal{Confirm: true, Probes: 1}},
		{"a probe has just been sent", func(t *Trust) { slow(t); t.Probed(at(1000)) }, 1310, Renewal{Confirm: true}},
		{"the bucket has not answered yet", pending, 1800, Renewal{Probes: 1}},
		{"it never does", pending, 5310, Renewal{Confirm: true}},
		{"it was slow too", func(t *Trust) { pending(t); t.ConfirmationEnded(at(1310), at(1700)) }, 2200, Renewal{Probes: 1}},
		{
			"only the peer is slow", func(t *Trust) { pending(t); t.ConfirmationEnded(at(1310), at(1320)) }, 1760,
			Renewal{Confirm: true, Probes: 1},
		},
		{"only the bucket still answers", func(t *Trust) { pending(t); t.Committed(at(1310), at(1900)) }, 2520, Renewal{Confirm: true, Probes: 1}},
		{"a member may answer too", func(t *Trust) { pending(t); t.Committed(at(1310), at(1900)); t.Probed(at(2400)) }, 2520, Renewal{}},
		{"the replies are prompt again", func(t *Trust) { pending(t); t.Answered(at(2400), at(2410)) }, 2420, Renewal{Confirm: true}},
		{"the slow reply was long ago", func(t *Trust) { slow(t); t.BeginRenewal(at(5900)) }, 6000, Renewal{Confirm: true}},
	} {
		var trust Trust
		trust.Confirmed(at(0))
		c.do(&trust)
		if got := trust.BeginRenewal(at(c.now)); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.what, got, c.want)
		}
	}
}

func TestSlowNodeAsksTheBucketIfItsPeersShareItsServer(t *testing.T) {
	at := func(ms time.Duration) time.Time { return time.Unix(1000, 0).Add(ms * time.Millisecond) }
	for localReplies, want := range []bool{false, false, true} {
		var node Trust
		node.Confirmed(at(0))
		node.Answered(at(0), at(500))
		node.ConfirmationEnded(at(0), at(900))
		for range localReplies {
			node.AnsweredLocally()
		}
		node.Probed(at(1000))
		if got := node.BeginRenewal(at(1300)).Confirm; got != want {
			t.Errorf("after %d local replies, Confirm is %v", localReplies, got)
		}
	}
}
