package admin

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

var restoreMessages = flag.Int("restore-messages", 10_000, "the number of small messages in BenchmarkRestore")

// BenchmarkRestore restores a work queue into servers that sync every write: -backup-mib of 4 KiB messages that do not
// compress, or -restore-messages of 100 bytes. The time of RestoreFrom includes the elections. All servers run in this process,
// so the growth of the heap is their total.
func BenchmarkRestore(b *testing.B) {
	for _, data := range []struct {
		name           string
		messages, size int
	}{{"large", *backupMiB << 8, 4 << 10}, {"small", *restoreMessages, 100}} {
		b.Run(data.name, func(b *testing.B) {
			dir := writeQueueBackup(b, data.messages, data.size)
			for _, servers := range []int{1, 3} {
				b.Run(fmt.Sprint("RestoreFrom/servers=", servers), func(b *testing.B) {
					measureRestore(b, data.messages, func() *embedded.Server { return startRestoring(b, servers, dir) })
				})
				b.Run(fmt.Sprint("Restore/servers=", servers), func(b *testing.B) {
					measureRestore(b, data.messages, func() *embedded.Server {
						b.StopTimer()
						srv := startRestoring(b, servers, "")
						b.StartTimer()
						must(b, Restore(b.Context(), srv, dir))
						return srv
					})
				})
			}
		})
	}
}

func writeQueueBackup(b *testing.B, messages, size int) (dir string) {
	srv := start(b, embedded.Config{Dir: b.TempDir(), SyncEvery: time.Hour})
	defer srv.Close()
	js := jetStream(b, srv.Conn())
	queue, err := js.CreateStream(b.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Retention: jetstream.WorkQueuePolicy})
	must(b, err)
	_, err = queue.CreateConsumer(b.Context(), jetstream.ConsumerConfig{Durable: "C"})
	must(b, err)
	content := make([]byte, size)
	for i := range messages {
		_, _ = rand.Read(content)
		if i%1000 == 0 || i == messages-1 { // The acknowledgment keeps the server from dropping messages.
			_, err = js.Publish(within(b, time.Minute), "s.x", content)
		} else {
			err = srv.Conn().Publish("s.x", content)
		}
		must(b, err)
	}
	dir = b.TempDir()
	must(b, Backup(b.Context(), srv, dir))
	return dir
}

// startRestoring returns one of the servers.
func startRestoring(b *testing.B, servers int, restoreFrom string) *embedded.Server {
	peers := natstest.Addrs(b, servers)
	started := make([]*embedded.Server, servers)
	ctx, cancel := context.WithTimeout(b.Context(), time.Hour)
	defer cancel()
	var starting sync.WaitGroup
	for i, addr := range peers {
		cfg := embedded.Config{Dir: b.TempDir(), RestoreFrom: restoreFrom, Log: slog.New(slog.DiscardHandler)}
		if servers > 1 {
			cfg.Cluster = embedded.Cluster{Name: "test", Addr: addr, Peers: peers}
		}
		starting.Go(func() {
			s, err := embedded.Start(ctx, cfg)
			if err != nil {
				b.Error(err)
				cancel()
				return
			}
			b.Cleanup(func() { _ = s.Close() })
			started[i] = s
		})
	}
	starting.Wait()
	if b.Failed() {
		b.FailNow()
	}
	return started[0]
}

func measureRestore(b *testing.B, messages int, restore func() *embedded.Server) {
	sample := func() {
		time.Sleep(50 * time.Millisecond) // This is the interval between two samples of the heap.
	}
	var srv *embedded.Server
	_, heap := observeLoad(sample, func() {
		for b.Loop() {
			srv = restore()
		}
	})
	b.ReportMetric(float64(heap)/(1<<20), "heap-MiB")
	s, err := jetStream(b, srv.Conn()).Stream(within(b, time.Minute), "S")
	must(b, err)
	if restored := s.CachedInfo().State.Msgs; restored != uint64(messages) {
		b.Errorf("%d of %d messages were restored", restored, messages)
	}
}
