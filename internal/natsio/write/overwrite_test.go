package write

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

const overwritingCluster = wire.Cluster("shop")

func createOverwrittenStream(t *testing.T, js jetstream.JetStream, replicas int) (stream jetstream.Stream) {
	t.Helper()
	natstest.Eventually(t, "the stream is created", func() bool {
		var err error
		stream, err = js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{
			Name: overwritingCluster.Stream(wire.Jobs), Subjects: []string{overwritingCluster.KeySubject(wire.Jobs, ">")},
			Storage: jetstream.MemoryStorage, Replicas: replicas, MaxMsgsPerSubject: 1, AllowAtomicPublish: true,
		})
		return err == nil
	})
	return stream
}

func newConditionalWrite(key int, revision uint64) *nats.Msg {
	return &nats.Msg{
		Subject: overwritingCluster.KeySubject(wire.Jobs, strconv.Itoa(key)),
		Header:  nats.Header{jetstream.ExpectedLastSubjSeqHeader: {fmt.Sprint(revision)}},
	}
}

func TestPlainServerGetsNoBatchThatOverwrites(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		_, link, js := dialTestbed(t)
		stream := createOverwrittenStream(t, js, 1)
		link.SetSyncTime(time.Millisecond)

		var g GroupCommit
		revisions := make([]uint64, 4*sampleSize)
		for _, wantBatch := range []bool{true, false} { // The first round creates the keys.
			var ms []*nats.Msg
			for key, revision := range revisions {
				ms = append(ms, newConditionalWrite(key, revision))
			}
			for key, a := range g.WriteAll(t.Context(), js, ms) {
				must(t, a.Err)
				revisions[key] = a.Seq
			}

			last, err := stream.GetMsg(t.Context(), revisions[len(revisions)-1])
			must(t, err)
			if got := IsFromBatch(last.Header); got != wantBatch {
				t.Errorf("the last write was in an atomic batch: %v, want %v", got, wantBatch)
			}
		}

		if !g.guard.excludes(js.Conn(), newConditionalWrite(0, 1)) || g.guard.excludes(js.Conn(), newConditionalWrite(0, 0)) {
			t.Error("got another choice of the writes that wait for a group, want only those that create a key")
		}
	})
}

func TestBatchesOverwriteOnlyWhereTheyAreRecovered(t *testing.T) {
	natstest.Scenario(t)
	check := func(name string, nc *nats.Conn, replicas int, want bool) {
		js, err := jetstream.New(nc)
		must(t, err)
		createOverwrittenStream(t, js, replicas)
		natstest.Eventually(t, fmt.Sprintf("%s allows a batch that overwrites: %v", name, want), func() bool {
			return new(overwriteGuard).allows(t.Context(), nc, []*nats.Msg{newConditionalWrite(0, 1)}) == want
		})
	}

	for _, completesBatches := range []bool{true, false} {
		options := &server.Options{DontListen: true, NoSigs: true, JetStream: true, StoreDir: t.TempDir()}
		if completesBatches {
			options.Metadata = map[string]string{wire.MetadataCompletesBatches: "true"}
		}
		srv, err := server.NewServer(options)
		must(t, err)
		srv.Start()
		t.Cleanup(srv.WaitForShutdown)
		t.Cleanup(srv.Shutdown)
		nc, err := nats.Connect("", nats.InProcessServer(srv))
		must(t, err)
		t.Cleanup(nc.Close)
		check("a single server", nc, 1, completesBatches)
	}

	clustered := natstest.Dial(t, natstest.StartCluster(t, 3).Servers[0].URL())
	check("one replica in a cluster", clustered, 1, false)
	check("a replicated stream", clustered, 3, true)
}
