//go:build hosts

package disks

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

// These are the events of F_NOTIFY. A rename also counts as the deletion of the old name.
const (
	onCreate = 0x4
	onDelete = 0x8
)

const repairLine = "completed a batch of writes"

// A cut at a random instant hardly ever falls between the removal of a block and the next sync, so most rounds let the kernel
// stop the server at a change of a directory. The store outlives the rounds, which therefore hit one change after the other.
//
// A plain nats-server with "sync_interval: always" shows the loss without a power cut. Create a stream with
// max_msgs_per_subject 1, allow_atomic and max_bytes 120000, and publish 32,000 bytes to one key and a byte to another.
// Overwrite the first key in a batch, while "strace -f -P msgs/2.blk -e inject=fsync:signal=KILL:when=2"
// kills the server before its sync. Then drop the unsynced write by truncating 2.blk to its previous size, and restart.
func TestPowerCutsLoseNoValue(t *testing.T) {
	natstest.Scenario(t)
	shop := wire.Cluster("shop")
	accounts := shop.StateBucket(overwrittenStore).Stream()

	for n, c := range []struct {
		name, workload, stream, key string
		servers                     int
	}{
		{"transactions", "transactions", accounts, "", 1},
		{"encrypted transactions", "transactions", accounts, "a secret that encrypts the store", 1},
		{"updates", "updates", accounts, "", 1},
		{"jobs", "jobs", shop.Stream(wire.Jobs), "", 1},
		{"jobs with one replica in a cluster", "jobs", shop.Stream(wire.Jobs), "", 3}, // Such a state store refuses transactions.
	} {
		t.Run(c.name, func(t *testing.T) {
			machines := newMachines(t, c.servers)
			v := newVictim(machines[0], c.workload, c.stream, c.key)
			for _, peer := range machines[1:] {
				peer.env = append(peer.env, "CATGA_MAX_STORE=8GB") // A new stream goes to the server with the most free storage.
				launch(peer)
			}

			random := newRand(t, n)
			for round := range *rounds {
				v.start()
				v.awaitInstant(round, random)
				v.cutPower(random.IntN(4) > 0)
				if round%5 == 0 && c.servers == 1 {
					v.startOnFullDisk()
				}
			}

			v.start()
			v.awaitAcknowledgement()
			v.stop(os.Kill)
			v.inspectLog()
			t.Logf("%d power cuts, after which %d starts have completed a batch", *rounds, v.repairs)
		})
	}
}

// Nothing completes a batch on a plain server, so the records of jobs must not be overwritten in one. Every cut is aimed at
// the removal of a block.
func TestPowerCutsLoseNoJobOnAPlainServer(t *testing.T) {
	natstest.Scenario(t)
	for round := range *rounds {
		t.Run(fmt.Sprint("cut ", round+1), func(t *testing.T) {
			t.Parallel()
			v := newVictim(newMachines(t, 1)[0], jobsOnPlainServer, wire.Cluster("shop").Stream(wire.Jobs), "")
			v.start()
			v.awaitAcknowledgement()
			v.stopAtChange(filepath.Join(v.streamDir, "msgs"), onDelete, 1+round%3)
			v.cutPower(true)

			v.start()
			v.await("the report of the recovered jobs", v.hasRecovered.Load)
		})
	}
}

// victim runs overwriteForever on a file system of its own.
type victim struct {
	*machine
	workload, key, image, streamDir string
	repairs                         int

	mu           sync.Mutex
	acknowledged map[string]int
	isWriting    bool // The latest process has reported an acknowledgement.

	hasRecovered atomic.Bool // The first report of the latest process has been checked.
}

func newVictim(m *machine, workload, stream, key string) *victim {
	v := &victim{
		machine:      m,
		workload:     workload,
		key:          key,
		image:        filepath.Join(m.t.TempDir(), "image"),
		acknowledged: map[string]int{},
	}
	if key != "" {
		v.env = append(v.env, "CATGA_ENCRYPTION_KEY="+key)
	}
	v.streamDir = filepath.Join(v.dir, "jetstream", "$G", "streams", stream)

	run(m.t, "mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-N", "20000", "-J", "size=32", v.image, "16G")
	v.mount()
	v.unmountWithTest()
	return v
}

func (v *victim) mount() { run(v.t, "mount", "-o", "loop", v.image, v.dir) }

func (v *victim) start() {
	cmd := natstest.Command(context.Background(), overwriteCommand, v.workload)
	cmd.Env = append(cmd.Env, v.env...)
	v.log = new(natstest.Transcript)
	cmd.Stderr = v.log

	v.hasRecovered.Store(false)
	v.mu.Lock()
	v.isWriting = false
	v.mu.Unlock()
	v.process = natstest.SpawnJSON(v.t, cmd, v.checkReport)
}

func (v *victim) checkReport(r versionReport) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if r.IsAcknowledged {
		maps.Copy(v.acknowledged, r.Versions)
		v.isWriting = true
		return
	}

	defer v.hasRecovered.Store(true)
	lost := 0
	for key, version := range v.acknowledged {
		if r.Versions[key] < version {
			lost++
		}
	}
	if lost > 0 {
		natstest.Violationf(v.t, "%d of %d acknowledged values are missing or outdated, want none", lost, len(v.acknowledged))
	}

	editions := slices.Compact(slices.Sorted(maps.Values(r.Versions)))
	if v.workload == "transactions" && len(editions) > 1 {
		natstest.Violationf(v.t, "got the editions %v, want a single one", editions)
	}
}

// awaitInstant leaves the process stopped where a round cuts the power.
func (v *victim) awaitInstant(round int, random *rand.Rand) {
	blocks := filepath.Join(v.streamDir, "msgs")
	if round%5 == 2 { // The previous round has left something to repair.
		v.stopAtChange(blocks, onCreate|onDelete, 1+random.IntN(4))
		return
	}

	v.awaitAcknowledgement()
	staged := filepath.Join(v.streamDir, "batches")
	_, err := os.Stat(staged)
	switch {
	case round%10 == 3 && err == nil:
		v.stopAtChange(staged, onCreate|onDelete, 1+random.IntN(6))
	case round%5 == 3, round%10 == 4:
		time.Sleep(time.Duration(random.Int64N(int64(time.Second)))) // The instant is random.
		v.process.Pause()
		v.await("the process has stopped", v.isStopped)
	default: // A block is first compacted, and later deleted.
		v.stopAtChange(blocks, onDelete, 1+random.IntN(3))
	}
}

// stopAtChange has the kernel send SIGSTOP to the process when a directory changes, and resumes it until count changes have come.
func (v *victim) stopAtChange(path string, events, count int) {
	for range count {
		dir := must(os.Open(path))
		for _, call := range [][2]int{
			{syscall.F_SETSIG, int(syscall.SIGSTOP)}, {syscall.F_SETOWN, v.process.PID()}, {syscall.F_NOTIFY, events},
		} {
			if _, _, errno := syscall.Syscall(syscall.SYS_FCNTL, dir.Fd(), uintptr(call[0]), uintptr(call[1])); errno != 0 {
				v.t.Fatal("fcntl:", errno)
			}
		}

		if v.isStopped() {
			v.process.Resume()
		}
		v.await("a change of "+path, v.isStopped)
		must(0, dir.Close())
	}
}

func (v *victim) isStopped() bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", v.process.PID())) // await notices an exit.
	return strings.Contains(string(stat), ") T ")
}

func (v *victim) awaitAcknowledgement() {
	v.await("an acknowledged write", func() bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.isWriting
	})
}

func (v *victim) await(what string, isDone func() bool) {
	for deadline := time.Now().Add(patience); !isDone(); {
		if v.t.Failed() || v.process.Exited() || time.Now().After(deadline) {
			v.t.Fatal("gave up waiting for", what)
		}
		time.Sleep(5 * time.Millisecond) // Other processes announce no event.
	}
}

// cutPower drops whatever has not reached the disk. The sync of any other file commits the journal, which makes the removal of
// a block durable, but not the data in the other blocks.
func (v *victim) cutPower(syncsOtherFile bool) {
	const shutDown, withoutFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH

	deviceOf := func(path string) uint64 { return must(os.Stat(path)).Sys().(*syscall.Stat_t).Dev }
	if deviceOf(v.dir) == deviceOf(filepath.Dir(v.dir)) {
		v.t.Fatal(v.dir, "is not mounted, so a shutdown would hit the file system of the host")
	}

	other := must(os.Create(filepath.Join(v.dir, "other")))
	must(other.WriteString("x"))
	if syncsOtherFile {
		must(0, other.Sync())
	}

	flags := uint32(withoutFlush)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, other.Fd(), shutDown, uintptr(unsafe.Pointer(&flags)))
	_ = other.Close() // Its file system is down.
	if errno != 0 {
		v.t.Fatal("cannot shut the file system down:", errno)
	}

	v.stop(os.Kill)
	v.inspectLog()
	run(v.t, "umount", v.dir)
	v.mount()
}

// startOnFullDisk imitates a supervisor that restarts the server before anyone has freed space. That must lose nothing either.
func (v *victim) startOnFullDisk() {
	filler := must(os.Create(filepath.Join(v.dir, "filler")))
	var disk syscall.Statfs_t
	must(0, syscall.Statfs(v.dir, &disk))
	must(0, syscall.Fallocate(int(filler.Fd()), 0, 0, int64(disk.Bavail)*disk.Bsize-(128<<10)))
	must(0, filler.Close())

	srv, err := embedded.Start(v.t.Context(), embedded.Config{
		Name: v.name, Dir: v.dir, MaxStore: 20 << 30, EncryptionKey: v.key, Log: slog.New(slog.DiscardHandler),
	})
	switch {
	case err == nil:
		_ = srv.Close() // It may have failed.
	case errors.Is(err, embedded.ErrDamaged):
		v.t.Error("false alarm:", err)
	default:
		v.t.Log("a start on a full disk:", err)
	}
	must(0, os.Remove(filler.Name()))
}

func (v *victim) inspectLog() {
	reportAlarms([]*machine{v.machine})
	v.repairs += strings.Count(v.readLog(), repairLine)
}
