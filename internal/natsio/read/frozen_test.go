package read

import (
	"strings"
	"testing"
	"time"
)

func TestFrozenServerIsBlamedForAWhile(t *testing.T) {
	seen := time.Now()
	s := sightings{byServer: map[string]time.Time{"full": seen, "restarted": seen}, own: "full"}
	for _, c := range []struct {
		own          string
		after        time.Duration
		retry, leave bool
	}{
		{"healthy", 0, true, false},
		{"restarted", 0, true, false},
		{"full", 0, true, true},
		{"full", time.Second, true, false},
		{"full", 10 * time.Second, true, true},
		{"full", time.Minute, false, false},
	} {
		if retry, leave := s.blame(c.own, seen.Add(c.after)); retry != c.retry || leave != c.leave {
			t.Errorf("%+v: got %t and %t", c, retry, leave)
		}
	}
}

func TestStorageIsBlamedOnlyOnARunningServer(t *testing.T) {
	for _, isRunning := range []bool{false, true} {
		err := &FrozenError{Servers: []string{"a"}, Err: ErrNoQuorum, isRunning: isRunning}
		if got := strings.Contains(err.Error(), "storage limit"); got != isRunning {
			t.Errorf("%q mentions the storage limit: %v, want %v", err, got, isRunning)
		}
	}
}
