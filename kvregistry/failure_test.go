package kvregistry

import (
	"bytes"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest/testbed"
)

// deathCounter is a log that counts the warnings about dead members.
type deathCounter struct{ atomic.Int32 }

func (c *deathCounter) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(`level=WARN msg="member declared dead"`)) {
		c.Add(1)
	}
	return len(line), nil
}

func TestDeathIsLoggedOnceAlthoughTheReplyToTheVerdictIsLost(t *testing.T) {
	runSite(t, func(s site) {
		var deaths deathCounter
		log := slog.New(slog.NewTextHandler(&deaths, nil))
		s.join(Config{Node: "a", Log: log})
		s.join(Config{Node: "b", Log: log})
		victim := s.join(Config{Node: "victim"})
		for skip := range 4 {
			s.server.SetTrap(testbed.Trap{Skip: skip, Effect: testbed.LoseReply, Match: func(p testbed.Publish) bool {
				return bytes.Contains(p.Payload, []byte(`"state":"lost"`))
			}})
		}
		victim.link.Cut()
		time.Sleep(30 * time.Second) // Its lease passes.
		if n := deaths.Load(); n != 1 {
			s.t.Errorf("the death is logged %d times", n)
		}
	})
}
