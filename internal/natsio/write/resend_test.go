package write

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

const stallTime = 200 * time.Millisecond

// newTestResender returns a Resender for the stream S, whose leader is elected at the given time and does not reply
// before then. The leader's clock is an hour ahead. requests counts the requests for the stream's info.
func newTestResender(t *testing.T, elected time.Time) (_ *Resender, requests *atomic.Int64) {
	t.Helper()
	nc, requests := natstest.Memory(t).Dial(t), new(atomic.Int64)
	_, err := nc.Subscribe("fake.STREAM.INFO.S", func(m *nats.Msg) {
		requests.Add(1)
		if time.Now().Before(elected) {
			return
		}
		reply, _ := json.Marshal(jetstream.StreamInfo{
			TimeStamp: time.Now().Add(time.Hour), Cluster: &jetstream.ClusterInfo{LeaderSince: new(elected.Add(time.Hour))},
		})
		_ = m.Respond(reply)
	})
	js, jsErr := jetstream.New(nc)
	if err := errors.Join(err, jsErr); err != nil {
		t.Fatal(err)
	}
	r := NewResender(js, nil)
	r.infoSubjectOf = func(string) string { return "fake.STREAM.INFO.S" }
	return r, requests
}

// timeResend loses the first attempt of a write, and returns how long the second one takes to begin.
func timeResend(t *testing.T, r *Resender) time.Duration {
	t.Helper()
	begin, attempts := time.Now(), 0
	err := r.Retry(t.Context(), "s", func(ctx context.Context) error {
		if attempts++; attempts == 1 {
			<-ctx.Done()
		}
		return ctx.Err()
	})
	if err != nil || attempts != 2 {
		t.Errorf("%d attempts: %v", attempts, err)
	}
	return time.Since(begin)
}

func TestResendFollowsElection(t *testing.T) {
	for name, c := range map[string]struct{ elected, resent time.Duration }{
		"new leader":           {700 * time.Millisecond, 800 * time.Millisecond},
		"leader not yet ready": {-stallTime / 2, stallTime},
		"slow leader":          {-time.Second, natsio.RequestTimeout + natsio.RetryDelay},
		"no leader":            {time.Minute, natsio.RequestTimeout + natsio.RetryDelay},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				r, _ := newTestResender(t, time.Now().Add(c.elected))
				if got := timeResend(t, r); got > c.resent || got < c.resent-natsio.RetryDelay/4 { // The delay has jitter.
					t.Errorf("resent after %v, want %v", got, c.resent)
				}
			})
		})
	}
}

func TestResendFollowsReconnect(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r, _ := newTestResender(t, time.Now().Add(-time.Minute))
		time.AfterFunc(300*time.Millisecond, func() { _ = r.nc.ForceReconnect() })
		if got := timeResend(t, r); got < 300*time.Millisecond || got > time.Second {
			t.Errorf("resent after %v", got)
		}
	})
}

func TestResenderAsksOnlyWhileStalled(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r, requests := newTestResender(t, time.Now().Add(time.Minute))
		for range 20 {
			_ = r.Retry(t.Context(), "s", func(context.Context) error {
				time.Sleep(stallTime / 2)
				return nil
			})
		}
		time.Sleep(time.Second)
		if n := requests.Load(); n != 0 {
			t.Errorf("%d requests without a stalled write", n)
		}
		for range 1000 {
			_, stop := r.Watch(t.Context(), "s")
			defer stop()
		}
		time.Sleep(5*stallTime + stallTime/2)
		if n := requests.Load(); n != 5 {
			t.Errorf("%d requests in 5 intervals", n)
		}
	})
}

func TestResenderAllocatesNothingPerWrite(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		r, _ := newTestResender(t, time.Now())
		write := func(context.Context) error { return nil }
		plain := testing.AllocsPerRun(1000, func() { _ = natsio.Retry(t.Context(), nil, write) })
		if got := testing.AllocsPerRun(1000, func() { _ = r.Retry(t.Context(), "s", write) }); got > plain {
			t.Errorf("%v allocations instead of %v", got, plain)
		}
	})
}
