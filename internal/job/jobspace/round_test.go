package jobspace

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/job/census"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/internal/wire"
)

// sweptBucket is a bucket into which a test puts records itself.
type sweptBucket struct {
	*Space
	t      *testing.T
	server *testbed.Server
	js     jetstream.JetStream
}

func newSweptBucket(t *testing.T) *sweptBucket {
	b := &sweptBucket{t: t}
	var err error
	b.server, err = testbed.Start(t.Context(), testbed.Config{})
	b.must(err)
	t.Cleanup(b.server.Close)

	nc := b.server.Conn()
	b.js, _ = jetstream.New(nc)
	b.Space = New(Config{NC: nc, Cluster: "test"})
	b.must(provision.Ensure(t.Context(), nc, provision.Options{}, provision.Config("test", wire.Jobs, jetstream.StreamConfig{
		Discard: jetstream.DiscardNew, MaxMsgsPerSubject: 1, AllowDirect: true, AllowMsgTTL: true,
	})))
	return b
}

func (b *sweptBucket) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *sweptBucket) put(key, data string) (seq uint64) {
	b.t.Helper()
	ack, err := b.js.Publish(b.t.Context(), b.bucket.subject(key), []byte(data))
	b.must(err)
	return ack.Sequence
}

func (b *sweptBucket) get(id string) (r jobrecord.Record, seq uint64) {
	b.t.Helper()
	m, _, err := b.bucket.read(b.t.Context(), wire.JobKey(id))
	b.must(err)
	r, err = jobrecord.Decode(m.Data)
	b.must(err)
	return r, m.Seq
}

func (b *sweptBucket) sweep(need int64) {
	b.t.Helper()
	u, err := b.measure(b.t.Context())
	b.must(err)
	if !b.sweeper.runRound(b.t.Context(), u, need) {
		b.t.Error("the round has made no progress")
	}
}

func largeRecord(fields string) string {
	return fmt.Sprintf(`{%s,"result":"%s"}`, fields, strings.Repeat("x", 10<<10))
}

// A full account refuses even a write that replaces a record with a smaller one.
func TestFullAccountKeepsIDs(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		b := newSweptBucket(t)
		b.put(wire.JobKey("small"), `{"state":"done"}`)
		large := []string{"a", "b", "c"}
		for _, id := range large {
			b.put(wire.JobKey(id), largeRecord(`"state":"done"`))
		}
		time.Sleep(minAge) // The time is fake.
		b.must(b.server.FillAccount())
		b.sweep(25 << 10)

		if r, _ := b.get("small"); r.State != jobrecord.Done {
			t.Errorf("the small job is %q, want it done", r.State)
		}
		for _, id := range large {
			if r, _ := b.get(id); !jobrecord.IsResultDropped(r.State, r.Code) {
				t.Errorf("job %s is %q with the code %d, want it shrunk", id, r.State, r.Code)
			}
		}
		if r, err := b.ReadRetention(t.Context()); err != nil || !r.Shortened || r.ForgetsIDs() {
			t.Errorf("ReadRetention() = %+v, %v, want a shorter one only for results", r, err)
		}
	})
}

func TestShrinkingLeavesARevivedJobHidden(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		b := newSweptBucket(t)
		canceled := largeRecord(`"state":"canceled","acked":true`)
		revived := b.put(wire.JobKey("revived"), canceled)
		listed := b.put(wire.JobKey("listed"), canceled)
		c := census.Census{Through: listed, Listed: census.Set{{Low: listed, High: listed}}}
		b.put(wire.JobCensusKey, string(c.Encode()))
		time.Sleep(minAge) // The time is fake.
		b.sweep(15 << 10)

		if _, seq := b.get("revived"); seq > revived {
			t.Errorf("the revived job has moved from %d to %d, want it not written again", revived, seq)
		}
		if r, _ := b.get("listed"); r.State != jobrecord.Canceled || r.Result != nil {
			t.Errorf("the listed job is %q with a result of %d bytes, want it shrunk", r.State, len(r.Result))
		}
	})
}
