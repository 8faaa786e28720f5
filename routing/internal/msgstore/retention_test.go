package msgstore

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

func TestAScheduleIsNotStoredAgainWhileATickIsDue(t *testing.T) {
	const ms = time.Millisecond
	stored := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		spec      string
		age, want time.Duration
	}{
		{"@every 5s", 10 * ms, 0},
		{"@every 5s", 4800 * ms, 0},
		{"@every 5s", 4950 * ms, 400 * ms},
		{"@every 5s", 5100 * ms, 250 * ms},
		{"@every 5s", 5400 * ms, 0},
		{"@hourly", 10 * ms, 0},
		{"@hourly", time.Hour, 350 * ms},
		{"@hourly", time.Hour + time.Second, 0},
	} {
		schedule := read.Message{Time: stored, Header: nats.Header{wire.HeaderSchedule: {c.spec}}}
		if got := timeUntilFired(schedule, stored.Add(c.age)); got != c.want {
			t.Errorf("%s after %v: the wait is %v, want %v", c.spec, c.age, got, c.want)
		}
	}
}
