package queue

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestFootprint(t *testing.T) {
	for name, c := range map[string]struct {
		seq, finished, running, size uint64
		maxBytes                     int64
		want                         bool
	}{
		"few have finished":           {seq: 1, finished: 100, running: 10, size: 100},
		"many have finished":          {seq: 1, finished: 3000, running: 10, size: 100, want: true},
		"large ones have finished":    {seq: 1, finished: 20, running: 1, size: 1 << 20, want: true},
		"the stream is half full":     {seq: 1, finished: 1, running: 1, size: 100, maxBytes: 300, want: true},
		"a backlog fills the stream":  {seq: 1, running: 2, size: 100, maxBytes: 300},
		"thousands are running":       {seq: 1, running: 20_000, size: 100},
		"an older one blocks instead": {seq: 3005, finished: 3000, running: 10, size: 100},
	} {
		all := c.finished + c.running
		f := footprintOf(
			&jetstream.ConsumerInfo{Delivered: jetstream.SequenceInfo{Consumer: all, Stream: all}, NumAckPending: int(c.running)},
			&jetstream.StreamInfo{
				Config: jetstream.StreamConfig{MaxBytes: c.maxBytes}, State: jetstream.StreamState{Msgs: all, Bytes: all * c.size},
			})
		if got := f.isBlockedBy(c.seq); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestStandbyAtATick(t *testing.T) {
	for name, tt := range map[string]struct {
		standby     standby
		ackedWeight int
		isMailbox   bool
		want        standbyStep
	}{
		"a short handler":         {standby: standby{ticksLeft: 2}, want: leaveStandby},
		"many have finished here": {standby: standby{ticksLeft: 2}, ackedWeight: purgeThreshold, want: writeStandby},
		"a long handler":          {standby: standby{ticksLeft: 1}, want: writeIfBlocking},
		"the same in a mailbox":   {standby: standby{ticksLeft: 1}, isMailbox: true, want: writeStandby},
		"its standby is due":      {standby: standby{ticksLeft: 1, owner: "a"}, want: writeStandby},
		"a write is under way":    {standby: standby{owner: "a", writing: true}, want: leaveStandby},
	} {
		h := &inFlightMessage{message: &message{}, running: true, standby: tt.standby}
		h.admitted.Store(true)
		if got := h.tickStandby(tt.ackedWeight, tt.isMailbox); got != tt.want {
			t.Errorf("%s: tickStandby() = %v, want %v", name, got, tt.want)
		}
	}
}
