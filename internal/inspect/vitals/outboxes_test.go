package vitals

import (
	"testing"
	"time"
)

func TestJudgeOutbox(t *testing.T) {
	denied := OutboxReport{SinceRead: time.Hour, LastError: "denied"}
	for name, c := range map[string]struct {
		reports []OutboxReport
		want    Outbox
	}{
		"one node lacks a privilege": {[]OutboxReport{denied, {HasRead: true}}, Outbox{IsReadable: true}},
		"all nodes lack it":          {[]OutboxReport{denied, {SinceRead: time.Second}}, Outbox{Stalled: time.Hour, LastError: "denied"}},
		"an outage counts from the last read": {
			[]OutboxReport{denied, {HasRead: true, SinceRead: 20 * time.Second, Stalled: time.Hour}},
			Outbox{Stalled: 20 * time.Second, LastError: "denied"},
		},
		"a new node does not reset the age": {
			[]OutboxReport{{HasRead: true, Oldest: time.Hour, Stalled: time.Minute}, {HasRead: true, LastError: "full"}},
			Outbox{IsReadable: true, Oldest: time.Hour, Stalled: time.Minute, LastError: "full"},
		},
	} {
		if got := judgeOutbox(c.reports); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
