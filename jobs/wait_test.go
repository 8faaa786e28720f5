package jobs

import (
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/wire"
)

// The result arrives from an atomic batch, and the job is deleted before the waiter has confirmed it with a read.
func TestResultOfABatchSurvivesDeletion(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx, s := t.Context(), storeOf(clustertest.New(t).Node("n", nil))
		j := record{ID: "x", Kind: "k", State: jobrecord.Waiting}
		must(s.records.Write(ctx, &j))
		var got int
		waited := make(chan error, 1)
		go func() {
			var err error
			got, err = Result[int](ctx, s.node, "x")
			waited <- err
		}()
		synctest.Wait()
		js, err := jetstream.New(s.node.Conn())
		must(err)
		bucket, err := js.Stream(ctx, s.names().Stream(wire.Jobs))
		must(err)
		must(bucket.Purge(ctx))
		j.State, j.Result = jobrecord.Done, []byte("7")
		data, err := jobrecord.Encode(&j)
		must(err)
		must(s.node.Conn().PublishMsg(&nats.Msg{Subject: s.feedSubject("x"), Data: data, Header: nats.Header{
			"Nats-Batch-Id": {"b"}, jetstream.SequenceHeader: {"9000000000000000000"},
		}}))
		if err := <-waited; err != nil || got != 7 {
			t.Errorf("the result is %d, %v", got, err)
		}
	})
}
