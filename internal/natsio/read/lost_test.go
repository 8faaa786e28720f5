package read

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

// Only their context limits these reads, so they wait for all of it unless they are repeated.
func TestReadIsRepeatedAfterElection(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	js, s := createStream(t, natstest.Dial(t, c.URL()), jetstream.StreamConfig{Replicas: 3})
	fillStream(t, js, s)
	info, err := CurrentInfo(t.Context(), js, "S")
	must(t, err)
	leader := slices.IndexFunc(c.Servers, func(s *natstest.Server) bool { return s.Name() == info.Cluster.Leader })
	nc := natstest.Dial(t, c.Servers[(leader+1)%3].URL())
	js, err = jetstream.New(nc)
	must(t, err)
	_, _, err = Get(t.Context(), nc, "S", Query{Seq: 1})
	must(t, err)

	c.Servers[leader].Kill()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var reads sync.WaitGroup
	for name, read := range map[string]func() error{
		"GetLarge":      func() error { _, _, err := GetLarge(ctx, nc, "S", Query{Seq: 1}); return err },
		"CurrentInfo":   func() error { _, err := CurrentInfo(ctx, js, "S"); return err },
		"CountSubjects": func() error { _, _, err := CountSubjects(ctx, nc, "S", ">"); return err },
	} {
		reads.Go(func() {
			err := read()
			for err != nil && natsio.Sleep(ctx, natsio.RetryDelay) { // A server may report that there is no leader.
				err = read()
			}
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	reads.Wait()
}

func TestStalledReadsCauseFewPolls(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		polls, err := nc.SubscribeSync("info.*")
		must(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		d := LossDetectorOf(nc)
		for i := range 300 {
			id := d.Add(Request{Conn: nc, Context: ctx, Abort: cancel, Name: fmt.Sprint("info.", i), InfoSubjectOf: identity})
			defer d.Remove(id)
		}
		time.Sleep(natsio.RequestTimeout) // The reads would time out now.
		if n, _, _ := polls.Pending(); n != 2*maxPollsPerCheck || ctx.Err() != nil {
			t.Errorf("%d polls, and the reads have ended with %v", n, ctx.Err())
		}
	})
}

// A route that breaks drops a request, although the leader stays in office and the client stays connected.
func TestDroppedReadIsRepeatedWithoutAnElection(t *testing.T) {
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	nc := natstest.Dial(t, c.URL())
	js, s := createStream(t, nc, jetstream.StreamConfig{Replicas: 3})
	fillStream(t, js, s)
	time.Sleep(5 * startupMargin) // An earlier request would count as lost in the first election.

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	attempts := 0
	err := repeatIfLost(ctx, nc, readerOf(nc, "S").infoSubject(), func(ctx context.Context) error {
		attempts++
		if attempts == 1 {
			<-ctx.Done()
		}
		return ctx.Err()
	})
	if err != nil || attempts != 2 {
		t.Errorf("got the error %v after %d attempts, want nil after 2", err, attempts)
	}
}

func TestSlowAnswersSpaceThePollsOfALargeCluster(t *testing.T) {
	for _, c := range []struct {
		members   int
		roundTrip time.Duration
		isUrgent  bool
		want      int
	}{
		{members: 32, roundTrip: 300 * time.Millisecond, want: 10},
		{members: 200, roundTrip: 30 * time.Millisecond, want: 10},
		{members: 200, roundTrip: 90 * time.Millisecond, want: 3},
		{members: 200, roundTrip: time.Minute, want: 2},
		{members: 200, roundTrip: time.Minute, isUrgent: true, want: 10},
	} {
		natstest.Bubble(t, func(t *testing.T) {
			nc := natstest.Memory(t).Dial(t)
			polls, err := nc.SubscribeSync("info")
			must(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.isUrgent {
				ctx = Urgently(ctx)
			}

			d := LossDetectorOf(nc)
			d.Pacer().SetMembers(t, c.members)
			d.Pacer().RecordAnswer(c.roundTrip)
			id := d.Add(Request{Conn: nc, Context: ctx, Abort: cancel, IsWrite: true, Name: "info", InfoSubjectOf: identity})
			defer d.Remove(id)

			time.Sleep(natsio.RequestTimeout + time.Millisecond) // The time is fake.
			if got, _, _ := polls.Pending(); got != c.want {
				t.Errorf("%+v: got %d polls, want %d", c, got, c.want)
			}
		})
	}
}
