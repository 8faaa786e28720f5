package simulation

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

// operator names the link of a backup or a restore.
const operator = "operator"

// backup is one call of admin.Backup, and what a cluster has made of its result.
type backup struct {
	begin, end duration
	dir        string
	err        error

	restoreErr error
	restored   history
	schedules  []string // right after the restore

	// These are set if a cluster has restored the backup by itself, and has then lost two of its disks.
	hasLostDisks bool
	rollbackErr  error
	// These are set if a standalone server was restored once more, under running nodes.
	hasBystanders bool
	bystanderErr  error
}

// withAdmin calls do with the connection of an operator.
func (w *world) withAdmin(do func(context.Context, *embedded.Server) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	link := w.server.NewLink(operator)
	link.SetLatency(func() time.Duration { return w.drawLatency(min(w.Latency, 5*millisecond)) })
	srv, err := embedded.DialOrStart(ctx, nats.DefaultURL, embedded.Config{}, nats.InProcessServer(link))
	if err != nil {
		return err
	}
	defer srv.Close()
	return do(ctx, srv)
}

func (w *world) takeBackup(op program.Op) {
	b := &backup{begin: now(), dir: w.t.TempDir()}
	b.err = w.withAdmin(func(ctx context.Context, srv *embedded.Server) error {
		return admin.BackupWithProgress(ctx, srv, b.dir, func(p admin.BackupProgress) {
			logf("backup: %s %v", p.Step, cmp.Or[any](p.Retrying, ""))
			if !strings.HasPrefix(p.Step, "writing") {
				sleep(op.For)
			}
		})
	})
	b.end = now()
	logf("backup: returns %v", b.err)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.backups = append(w.backups, b)
}

// restoreBackups gives each backup a world of its own, with the same handlers and without faults, until that is at rest.
// The backup of a cluster with disks goes to three servers, and any other to a standalone one.
func (w *world) restoreBackups() {
	for _, b := range w.copyHistory().backups {
		if b.err != nil {
			continue
		}
		logf("the backup of %v is restored", b.begin)
		p := w.Program
		p.World = program.World{}
		p.Ops = slices.DeleteFunc(slices.Clone(p.Ops), func(op program.Op) bool { return op.Do == program.Grow })
		p.Latency = 0
		if w.Servers > 0 && w.Disk {
			p.Servers = 3
		}
		next := newWorld(w.t, p)
		next.actCounts = maps.Clone(w.actCounts) // Scripted failures would only cost time.
		next.startServers()
		if p.Servers > 0 {
			b.restoreErr = next.restoreAtStart(b)
		} else {
			b.restoreErr = next.withAdmin(func(ctx context.Context, srv *embedded.Server) error { return admin.Restore(ctx, srv, b.dir) })
		}
		if b.restoreErr == nil {
			b.restoreErr = next.resumeFrom(b)
		}
		next.leaveAll()
		next.awaitPending()
		if b.hasLostDisks = p.Servers > 0 && b.restoreErr == nil; b.hasLostDisks {
			b.rollbackErr = next.loseTwoDisks(b)
		}
		if b.hasBystanders = p.Servers == 0 && b.restoreErr == nil; b.hasBystanders {
			b.bystanderErr = next.restoreUnderNodes()
		}
		next.server.Close()
		b.restored = next.copyHistory()
	}
}

func (w *world) resumeFrom(b *backup) error {
	ctx, cancel := context.WithTimeout(context.Background(), catchUpLimit)
	defer cancel()
	w.join(observer)
	schedules, err := w.findLive(observer).node.Schedules(ctx)
	for _, s := range schedules {
		b.schedules = append(b.schedules, s.Name)
	}
	w.heal()
	w.awaitRest()
	w.recordCore()
	return err
}

var backupRules = []rule{
	{
		"backup-fails", "backups.md#back-up",
		"A backup works while the cluster runs, and can be restored.",
		(*checker).checkBackupResults,
	},
	{
		"backup-loses", "guarantees.md#backups",
		"What was accepted before a backup began is finished, or is still there after a restore.",
		func(k *checker) { k.checkRestored(k.checkSurvival) },
	},
	{
		"restore-rolls-back", "backups.md#restore-embedded-servers",
		"RestoreFrom leaves the data of a surviving server, even if that starts last.",
		(*checker).checkRollbacks,
	},
	{
		"restore-loses-new-messages", "guarantees.md#backups",
		"Nodes that keep running during a restore handle every message that is accepted afterwards.",
		(*checker).checkRestoresUnderNodes,
	},
	{
		"backup-reorders", "guarantees.md#backups",
		"Keys keep their order after a restore.",
		func(k *checker) { k.checkRestored(k.checkRestoredOrder) },
	},
}

func (k *checker) checkBackupResults() {
	for _, b := range k.backups {
		isUndisturbed := k.Latency <= 20*millisecond && !slices.ContainsFunc(k.faults, func(f fault) bool {
			return f.node == operator || f.from <= b.end && f.to+20*second >= b.end
		})
		if k.finds(b.err != nil && isUndisturbed) {
			k.fail("the backup of %v fails: %v", b.begin, b.err)
		}
		if b.err == nil && (b.restoreErr != nil || !b.restored.rested) {
			k.fail("the backup of %v gives no cluster that comes to rest: %v", b.begin, b.restoreErr)
		}
	}
}

func (k *checker) checkRollbacks() {
	for _, b := range k.backups {
		if b.hasLostDisks && k.finds(b.rollbackErr != nil) {
			k.fail("the cluster that has restored the backup of %v loses two disks: %v", b.begin, b.rollbackErr)
		}
	}
}

// checkRestored calls check with the history after each restore, and with the calls that the backup has to cover.
func (k *checker) checkRestored(check func(b *backup, after *checker, covered []*call)) {
	for _, b := range k.backups {
		if b.restored.rested {
			check(b, newChecker(k.Program, b.restored), k.findAccepted(func(c *call) bool { return c.end.at < b.begin }))
		}
	}
}

func (k *checker) checkSurvival(b *backup, after *checker, covered []*call) {
	for _, c := range covered {
		var survives bool
		switch c.Do {
		case program.Send, program.Publish:
			survives = !slices.ContainsFunc(k.listReceivers(c), func(to receiver) bool { return !k.messageSurvives(b, after, c, to) })
		case program.Start:
			survives = k.jobSurvives(b, after, c)
		case program.Schedule:
			survives = slices.Contains(b.schedules, c.ID) || k.mayHappen(c.begin.at, b.end, is(program.Unschedule), withID(c.ID))
		case program.Update:
			survives = slices.Contains(after.logs[c.Name], c.ID)
		case program.Post:
			survives = slices.Contains(after.logs[topicName], c.ID)
		default:
			continue
		}
		if k.finds(!survives) {
			k.fail("%s %s was accepted at %v, but is lost or stuck in the backup of %v", c.Do, c.ID, c.end, b.begin)
		}
	}
}

func (k *checker) messageSurvives(b *backup, after *checker, c *call, to receiver) bool {
	if after.isAccountedFor(c, to) {
		return true
	}
	// Otherwise, the history up to the end of the backup must account for it, without the dead letters that were left.
	h := k.history
	h.final = snapshot{}
	h.calls = k.findCalls(func(c *call) bool { return c.begin.at <= b.end })
	h.runs = slices.DeleteFunc(slices.Clone(k.runs), func(r *run) bool { return r.end.at > b.end })
	return newChecker(k.Program, h).isAccountedFor(c, to)
}

func (k *checker) jobSurvives(b *backup, after *checker, c *call) bool {
	if j, ok := after.final.jobs[c.ID]; ok {
		return j.State.Ended() || j.WaitsFor != "" && j.WaitsFor != "queue"
	}
	// The snapshot lists a series under the IDs of its runs, and a finished job can have expired.
	return slices.ContainsFunc(after.listFinalJobs(), func(j jobs.Job) bool { return trimRun(j.ID) == c.ID }) ||
		after.anyRunOrReplay(func(r *run) bool { return r.ID == c.ID }) ||
		k.anyRunOrReplay(func(r *run) bool { return r.ID == c.ID && r.end.at <= b.end && (r.finishes() || r.isReplay) }) ||
		k.mayBeRemoved(c.ID, c.begin.at, b.end) || k.mayBeWithdrawn(c.Spec, c.begin.at, b.end)
}

// checkRestoredOrder compares the first runs after the restore. A replayed dead letter has a new position.
func (k *checker) checkRestoredOrder(b *backup, after *checker, covered []*call) {
	if k.mayHappen(0, b.end, is(program.Replay)) {
		return
	}
	first := map[*call]*run{}
	for _, later := range covered {
		r := after.findRun(func(r *run) bool { return r.ID == later.ID })
		if r == nil || later.Do != program.Send || later.Key == "" || later.After > 0 || !k.isFirstCreation(later) {
			continue
		}
		for earlier, other := range first {
			if earlier.Key == later.Key && earlier.end.before(later.begin) && k.finds(r.begin.before(other.begin)) {
				k.fail("%s was stored before %s, which runs first after the restore", earlier.ID, later.ID)
			}
		}
		first[later] = r
	}
}
