package admin

import (
	"context"
	"crypto/rand"
	"flag"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

var backupMiB = flag.Int("backup-mib", 16, "the size of the data in BenchmarkBackup")

type (
	document struct{ Content []byte }
	tick     struct{}
)

func (document) Kind() string { return "document" }
func (tick) Kind() string     { return "tick" }

// BenchmarkBackup backs up a backlog of 4 KiB messages that do not compress, while jobs update a state store. The servers
// run in this process, so the growth of the heap includes their caches.
func BenchmarkBackup(b *testing.B) {
	b.Run("servers=1", func(b *testing.B) { measureBackup(b, start(b, embedded.Config{Dir: b.TempDir()})) })
	b.Run("servers=3", func(b *testing.B) {
		_, servers := startCluster(b)
		measureBackup(b, servers[0])
	})
}

func measureBackup(b *testing.B, srv *embedded.Server) {
	ctx := b.Context()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Sends: []cluster.Message{document{}}})
	must(b, err)
	defer node.Close()
	var counts *state.Store[int]
	handled := make(chan struct{}, 1)
	jobs.Handle(node, func(ctx context.Context, _ *cluster.Msg[tick]) (int, error) {
		defer func() { handled <- struct{}{} }()
		return counts.Update(ctx, "ticks", func(n *int) error { *n++; return nil })
	})
	must(b, node.Join(ctx))
	counts, err = state.Open[int](ctx, node, "counts")
	must(b, err)
	runJob := func() {
		if err := jobs.Start(ctx, node, rand.Text(), cluster.Any(), tick{}); err != nil {
			b.Error(err)
			return
		}
		<-handled
	}
	runJob()
	fillBacklog(b, node)
	time.Sleep(12 * time.Second) // The servers drop their caches after 10 s.
	usualPause, _ := observeLoad(runJob, func() {
		time.Sleep(2 * time.Second) // This is the baseline.
	})
	pause, heap := observeLoad(runJob, func() {
		for b.Loop() {
			must(b, Backup(ctx, srv, b.TempDir()))
		}
	})
	b.ReportMetric(usualPause.Seconds()*1000, "baseline-pause-ms")
	b.ReportMetric(pause.Seconds()*1000, "pause-ms")
	b.ReportMetric(float64(heap)/(1<<20), "heap-MiB")
}

func fillBacklog(b *testing.B, node *cluster.Node) {
	_, err := node.Streams().Update(b.Context(), "work", cluster.StreamLimits{MaxBytes: int64(*backupMiB*5/4+256) << 20})
	must(b, err)
	var senders sync.WaitGroup
	for range 256 {
		senders.Go(func() {
			content := make([]byte, 3<<10) // It has 4 KiB in JSON.
			for range *backupMiB {
				_, _ = rand.Read(content)
				if err := node.Send(b.Context(), cluster.Any(), document{content}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	senders.Wait()
}

// observeLoad runs one job after another during f. It returns the longest time from a start to the end of its handler,
// and the largest growth of the live heap.
func observeLoad(runJob, f func()) (pause time.Duration, growth int64) {
	readHeap := func() int64 {
		sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(sample)
		return int64(sample[0].Value.Uint64())
	}
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	before := readHeap()
	var stopped atomic.Bool
	var load sync.WaitGroup
	defer load.Wait()
	defer stopped.Store(true)
	load.Go(func() {
		for !stopped.Load() {
			began := time.Now()
			runJob()
			pause = max(pause, time.Since(began))
			growth = max(growth, readHeap()-before)
		}
	})
	f()
	stopped.Store(true)
	load.Wait()
	return pause, growth
}
