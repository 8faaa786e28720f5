package access

import (
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// A server that cannot write to its disk does not answer a publish, and still answers everything else. Only the clients
// whose writes time out can notice that.

// MinSilence is how long the writes to a stream must keep timing out to be reported. A longer gap ends such a period.
const MinSilence = 10 * time.Second

// silences holds the periods in which the writes of a connection have timed out, by stream.
type silences struct {
	mu       sync.Mutex
	byStream map[string]silence
}

type silence struct {
	first, last time.Time
	reconnects  uint64 // A lost connection explains the timeouts before it.
}

func noteTimeout(nc *nats.Conn, subject string) {
	stream := wire.StreamOfSubject(subject)
	if stream == "" || !nc.IsConnected() {
		return
	}
	all, now, reconnects := natsio.StateOf[silences](nc), time.Now(), nc.Stats().Reconnects
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byStream[stream]
	if now.Sub(s.last) > MinSilence || s.reconnects != reconnects {
		s = silence{first: now, reconnects: reconnects}
	}
	s.last = now
	if all.byStream == nil {
		all.byStream = map[string]silence{}
	}
	all.byStream[stream] = s
}

// ListSilentStreams returns for how long the writes of a connection to each stream have kept timing out. Other writes may
// have succeeded meanwhile.
func ListSilentStreams(nc *nats.Conn) map[string]time.Duration {
	all, now, reconnects := natsio.StateOf[silences](nc), time.Now(), nc.Stats().Reconnects
	all.mu.Lock()
	defer all.mu.Unlock()
	silent := map[string]time.Duration{}
	for stream, s := range all.byStream {
		if s.last.Sub(s.first) >= MinSilence && now.Sub(s.last) <= MinSilence && s.reconnects == reconnects {
			silent[stream] = now.Sub(s.first)
		}
	}
	return silent
}
