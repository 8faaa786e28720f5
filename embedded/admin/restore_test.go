package admin

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// removeManifest turns a backup into one of an earlier release.
func removeManifest(t *testing.T, dir string) {
	t.Helper()
	must(t, os.Remove(filepath.Join(dir, manifestFile)))
	infos, err := filepath.Glob(filepath.Join(dir, "*", infoFile))
	must(t, err)
	for _, file := range infos {
		text, err := os.ReadFile(file)
		must(t, err)
		must(t, os.WriteFile(file, bytes.Replace(text, []byte(`,"catga_manifest":true`), nil, 1), 0o600))
	}
}

// fillWorkQueue creates the stream S with a consumer that names its number of replicas, and a members bucket.
func fillWorkQueue(t *testing.T, js jetstream.JetStream, replicas, messages int) {
	t.Helper()
	natstest.Eventually(t, "the streams exist", func() bool {
		ctx := within(t, 3*time.Second)
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: wire.Cluster("shop").Stream(wire.Members), Replicas: replicas})
		if err == nil {
			_, err = js.CreateStream(ctx, jetstream.StreamConfig{
				Name: "S", Subjects: []string{"s.>"}, Replicas: replicas, Retention: jetstream.WorkQueuePolicy,
			})
		}
		if err == nil {
			_, err = js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "C", Replicas: replicas})
		}
		return err == nil
	})
	for range messages {
		_, err := js.PublishAsync("s.x", make([]byte, 10<<10))
		must(t, err)
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-within(t, time.Minute).Done():
		t.Fatal("the messages are not stored")
	}
}

func takeBackup(t *testing.T, srv *embedded.Server) BackupInfo {
	t.Helper()
	dir := t.TempDir()
	must(t, Backup(within(t, time.Minute), srv, dir))
	info, err := CheckBackup(t.Context(), dir)
	must(t, err)
	return info
}

func TestRestoreReturnsWithCompleteReplicas(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	const total = 1000
	single := start(t, embedded.Config{Dir: t.TempDir(), SyncEvery: time.Hour})
	fillWorkQueue(t, jetStream(t, single.Conn()), 1, total)
	original := takeBackup(t, single)
	if original.Messages != total || original.Lineage == "" || !original.HasManifest || len(original.Streams) != 2 {
		t.Errorf("the backup is %+v", original)
	}

	_, servers := startCluster(t)
	var steps []string
	_, err := RestoreWithProgress(within(t, time.Minute), servers[0], original.Dir, func(p BackupProgress) { steps = append(steps, p.Step) })
	must(t, err)
	if counts := stored(t, servers[0], "m1", "m2", "m3"); !slices.Equal(counts, []uint64{total, total, total}) {
		natstest.Violationf(t, "the servers have %v messages", counts)
	}
	for _, s := range servers {
		if !slices.Contains(steps, "syncing the disk of "+s.Name()) {
			t.Errorf("%s was not synced: %q", s.Name(), slices.Compact(steps))
		}
	}

	ofCluster := takeBackup(t, servers[1])
	shrunk := start(t, embedded.Config{Dir: t.TempDir(), SyncEvery: time.Hour})
	must(t, Restore(within(t, time.Minute), shrunk, ofCluster.Dir))
	if last := takeBackup(t, shrunk); last.Messages != total || last.Lineage != original.Lineage {
		t.Errorf("%+v has become %+v", original, last)
	}
}

// A clustered nats-server deletes the consumers of an upload that is running 30 s after its start.
func TestLongRestoreKeepsItsConsumers(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	single := start(t, embedded.Config{Dir: t.TempDir(), SyncEvery: time.Hour})
	js := jetStream(t, single.Conn())
	fillWorkQueue(t, js, 1, 0)
	for range 20_000 {
		_, err := js.Publish(t.Context(), "s.x", make([]byte, 1<<10))
		must(t, err)
	}
	original := takeBackup(t, single)
	_, servers := startCluster(t)
	slowUntil := time.Now().Add(33 * time.Second)
	_, err := RestoreWithProgress(within(t, 3*time.Minute), servers[0], original.Dir, func(p BackupProgress) {
		if p.Retrying != nil {
			t.Log("retrying:", p.Retrying)
		}
		if p.Step == "restoring S" && time.Now().Before(slowUntil) {
			time.Sleep(500 * time.Millisecond) // This stands for a large stream.
		}
	})
	must(t, err)
	if _, err := jetStream(t, servers[1].Conn()).Consumer(within(t, time.Minute), "S", "C"); err != nil {
		natstest.Violationf(t, "the consumer: %v", err)
	}
}

// These servers report their replicas to no client, and are fewer than the replicas in the backup.
func TestRestoreIntoFewerExternalServers(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	const total = 300
	dial := func(servers int) *embedded.Server {
		srv, err := embedded.DialOrStart(t.Context(), natstest.StartCluster(t, servers).URL(), embedded.Config{})
		must(t, err)
		t.Cleanup(func() { _ = srv.Close() })
		return srv
	}
	five := dial(5)
	fillWorkQueue(t, jetStream(t, five.Conn()), 5, total)
	three := dial(3)
	must(t, Restore(within(t, time.Minute), three, takeBackup(t, five).Dir))
	js := jetStream(t, three.Conn())
	s, err := js.Stream(t.Context(), "S")
	must(t, err)
	c, err := s.Consumer(t.Context(), "C")
	must(t, err)
	if s.CachedInfo().State.Msgs != total || s.CachedInfo().Config.Replicas != 3 || len(c.CachedInfo().Cluster.Replicas) != 2 {
		t.Errorf("restored %+v with %+v", s.CachedInfo(), c.CachedInfo())
	}
}

func TestLineageSurvivesRestartsAndUpdates(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	cfg := embedded.Config{Dir: t.TempDir()}
	s := start(t, cfg)
	js := jetStream(t, s.Conn())
	fillWorkQueue(t, js, 1, 0)
	before := takeBackup(t, s).Lineage
	_, err := js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: wire.Cluster("shop").Stream(wire.Members), MaxBytes: 1 << 20})
	must(t, err)
	must(t, s.Close())
	if after := takeBackup(t, start(t, cfg)).Lineage; after != before {
		t.Errorf("the lineage %s has become %s", before, after)
	}
}

func TestBackupsOfEveryKindAreRestored(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	s, backups := start(t, embedded.Config{Dir: t.TempDir()}), t.TempDir()
	wantRestored := func(want string, streams int) {
		t.Helper()
		info, err := RestoreWithProgress(within(t, time.Minute), start(t, embedded.Config{Dir: t.TempDir()}), backups, nil)
		if err != nil || info.Dir != filepath.Join(backups, want) || len(info.Streams) != streams {
			t.Errorf("restored %+v, %v, want %s", info, err, want)
		}
	}
	must(t, Backup(t.Context(), s, filepath.Join(backups, "empty")))
	wantRestored("empty", 0)

	fillWorkQueue(t, jetStream(t, s.Conn()), 1, 3)
	for i, name := range []string{"current", "shop-29990101T000000Z"} {
		must(t, Backup(t.Context(), s, filepath.Join(backups, name)))
		if i > 0 {
			removeManifest(t, filepath.Join(backups, name))
		}
		wantRestored(name, 2)
	}
}
