package cron_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/policy/cron"
)

// Next returns what a NATS server says in the header of a message: when its schedule is due again. Fake time begins on a
// Saturday, at midnight in UTC. Each of these schedules is due within two minutes, and then later.
func TestNextIsWhatTheServerSays(t *testing.T) {
	schedules := []struct{ spec, zone string }{
		{"1 0 * * *", ""},
		{"1 9 * * *", "Asia/Tokyo"},
		{"31 5 1 * 1", "Asia/Kolkata"}, // the day or the weekday
		{"*/30 1 */7 * * sat-sun", ""},
		{"45 0 0/5 1-3 jan,jul *", ""},
		{"0 1/20 0 ? * sat", ""},
		{"1 22-2 1 2,1 *", ""},
		{"1 19 * dec fri", "America/New_York"},
		{"1 1 1 1 *", "Europe/Berlin"},
		{"1 1 * 1-7 6", "Europe/Berlin"},
		{"@every 90s", ""},
	}
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: "S", Subjects: []string{"at.*", "due.*"}, Storage: jetstream.MemoryStorage, AllowMsgSchedules: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		stored := time.Now()
		for i, s := range schedules {
			line, zone, err := cron.Parse(s.spec, s.zone)
			if err != nil {
				t.Fatal(err)
			}
			m := &nats.Msg{Subject: fmt.Sprint("at.", i), Header: nats.Header{"Nats-Schedule": {line}, "Nats-Schedule-Target": {fmt.Sprint("due.", i)}}}
			if zone != "" {
				m.Header.Set("Nats-Schedule-Time-Zone", zone)
			}
			if _, err := js.PublishMsg(t.Context(), m); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * time.Minute)
		for i, s := range schedules {
			m, err := stream.GetLastMsgForSubject(t.Context(), fmt.Sprint("due.", i))
			if err != nil {
				t.Errorf("%+v: %v", s, err)
				continue
			}
			line, zone, _ := cron.Parse(s.spec, s.zone)
			if got, err := cron.Next(line, zone, stored, m.Time); err != nil || got.Format(time.RFC3339Nano) != m.Header.Get("Nats-Schedule-Next") {
				t.Errorf("%+v is due after %v at %v, %v; the server says %s", s, m.Time, got, err, m.Header.Get("Nats-Schedule-Next"))
			}
		}
	})
}

// In Chile, summer time begins at midnight, so that day begins at 1:00.
func TestNextOnADayWithoutMidnight(t *testing.T) {
	friday := time.Date(2026, 9, 4, 12, 0, 0, 0, time.UTC)
	got, err := cron.Next("0 0 1 * * sun", "America/Santiago", friday, friday)
	if want := time.Date(2026, 9, 6, 4, 0, 0, 0, time.UTC); err != nil || !got.Equal(want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
}
