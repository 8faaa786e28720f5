package trust

import (
	"testing"
	"time"
)

func TestTrust(t *testing.T) {
	begin := time.Unix(1000, 0)
	at := func(ms int) time.Time { return begin.Add(time.Duration(ms) * time.Millisecond) }
	const never = -1
	for _, c := range []struct {
		what string
		do   func(*Trust)
		end  int // in ms, or never: there is none
	}{
		{"the zero value", func(*Trust) {}, never},
		{"an answer brings no trust", func(t *Trust) { t.Answered(at(0), at(1)) }, never},
		{"the store does", func(t *Trust) { t.Confirmed(at(0)) }, 2250},
		{"an answer prolongs it from before the question", func(t *Trust) { t.Confirmed(at(0)); t.Answered(at(1000), at(1900)) }, 3250},
		{"an answer that comes too late does not", func(t *Trust) { t.Confirmed(at(0)); t.Answered(at(1000), at(2300)) }, 2250},
		{"an older question changes nothing", func(t *Trust) { t.Confirmed(at(500)); t.Answered(at(0), at(600)) }, 2750},
		{"without a connection", func(t *Trust) { t.Confirmed(at(0)); t.Connected(false, at(100)); t.Connected(false, at(200)) }, 450},
		{"without a connection, and the last answer is old", func(t *Trust) { t.Confirmed(at(0)); t.Connected(false, at(2200)) }, 2250},
		{"the connection is back in time", func(t *Trust) { t.Confirmed(at(0)); t.Connected(false, at(100)); t.Connected(true, at(400)) }, 2250},
		{"the connection is back too late", func(t *Trust) { t.Confirmed(at(0)); t.Connected(false, at(100)); t.Connected(true, at(500)) }, never},
		{"and then the store has the node", func(t *Trust) {
			t.Confirmed(at(0))
			t.Connected(false, at(100))
			t.Connected(true, at(500))
			t.Answered(at(510), at(520))
			t.Confirmed(at(600))
		}, 2850},
		{"a quick write adds little", func(t *Trust) {
			t.Confirmed(at(0))
			t.CommittedByCluster(at(1200), at(1205))
			t.CommittedByCluster(at(1700), at(1705))
		}, 2260},
		{"a slow write leaves time for the read", func(t *Trust) { t.Confirmed(at(0)); t.CommittedByCluster(at(1200), at(1900)) }, 3450},
		{"and that time is used once", func(t *Trust) {
			t.Confirmed(at(0))
			t.CommittedByCluster(at(1200), at(1900))
			t.Confirmed(at(1200))
		}, 3450},
		{"an answer from a peer that is ahead", func(t *Trust) { t.Confirmed(at(0)); t.Answered(at(1000), at(1001)); t.SetViewCurrent(false) }, 2250},
		{"counts once the view has caught up", func(t *Trust) {
			t.Confirmed(at(0))
			t.Answered(at(1000), at(1001))
			t.SetViewCurrent(false)
			t.SetViewCurrent(true)
			t.Answered(at(2000), at(2001))
			t.SetViewCurrent(false)
		}, 3250},
		{"the store counts in any case", func(t *Trust) { t.SetViewCurrent(false); t.Confirmed(at(500)) }, 2750},
		{"marked as dead", func(t *Trust) { t.Confirmed(at(0)); t.End(); t.Answered(at(10), at(20)) }, never},
	} {
		var trust Trust
		c.do(&trust)
		want := at(c.end)
		if got := trust.Until(); c.end == never && !got.Before(begin) || c.end != never && !got.Equal(want) {
			t.Errorf("%s: until %v, not %v", c.what, got.Sub(begin), time.Duration(c.end)*time.Millisecond)
		}
	}
}
