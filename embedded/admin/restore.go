package admin

import (
	"context"
	"time"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/backup"
)

// BackupInfo describes a backup on disk.
type BackupInfo struct {
	// Dir is the directory of the backup itself, also if it was chosen from a directory of backups.
	Dir string
	// Began is when the backup began. Without a manifest, it is the time in the name of Dir, or that of the last message.
	Began time.Time
	// Lineage identifies the data across restores: it is the time at which the cluster first started empty. It is empty
	// without a manifest, and if no node has ever joined.
	Lineage string
	// HasManifest is false for the backups of earlier releases and of the nats command, in which a missing stream cannot be
	// detected.
	HasManifest bool
	// Streams lists the names of the streams, sorted.
	Streams []string
	// Messages and Bytes are the totals of the streams, before compression.
	Messages, Bytes uint64
}

func describeBackup(b *backup.Stored) BackupInfo {
	info := BackupInfo{Dir: b.Dir, Began: b.Began(), Lineage: string(b.Lineage()), HasManifest: b.HasManifest()}
	for _, s := range b.Streams {
		info.Streams = append(info.Streams, s.Name)
		info.Messages += s.State.Msgs
		info.Bytes += s.State.Bytes
	}
	return info
}

// CheckBackup reads the whole backup that [Restore] would choose in dir, and compares it with its manifest. It needs no
// server.
//
// The error wraps [ErrBackup], and names the stream that is missing or damaged. It also wraps the error of ctx if that is
// done.
func CheckBackup(ctx context.Context, dir string) (BackupInfo, error) {
	b, err := backup.Find(dir)
	if err == nil {
		err = b.Verify(ctx, adaptReport(nil))
	}
	if err != nil {
		return BackupInfo{}, wrapError("check backup", restoreError{err})
	}
	return describeBackup(b), nil
}

// Restore recreates the streams of a backup in running servers, with their messages and consumers, and returns when their
// replicas are complete. No node may be connected meanwhile. For embedded servers, [embedded.Config.RestoreFrom] is simpler,
// and much faster than Restore on a standalone server that syncs every write.
//
// dir is a backup from [Backup], a directory with a subdirectory from "nats stream backup" for each stream, or a directory
// of backups such as that of [BackupEvery]. In the last case Restore takes the newest finished backup, and fails if that is
// damaged or if the backups have several lineages. It checks the backup like [CheckBackup] before it writes anything.
//
// The buckets for locks and heartbeats are created empty, so that fencing tokens do not repeat. The tokens continue at
// the current time in microseconds. The nodes that were running during the backup count as crashed.
//
// Streams keep their number of replicas, or get as many as there are servers if that is fewer. In a cluster, the streams of a
// standalone server get three, unless NATS refuses that.
//
// If one stream of your only backup is damaged, you can still restore the rest. In a copy of the backup, delete the
// stream's folder and its entry in "manifest.json".
//
// Restore never overwrites a stream, and fails if one already exists. After another error it keeps the streams that are
// complete, and the next call continues with the rest, provided that the former have not changed.
//
// A restricted NATS user must be allowed to publish to $JS.SNAPSHOT.RESTORE.>, and for each stream to STREAM.RESTORE,
// STREAM.CREATE and STREAM.DELETE under $JS.API. Restore can wait for the replicas only if it may also use STREAM.INFO and
// CONSUMER.LIST, and have embedded servers sync them only with $SYS.REQ.ACCOUNT.PING.JSZ and catga.grow.sync.*.
//
// The error wraps [ErrBackup] and names the stream. It also wraps the error of ctx if that is done.
func Restore(ctx context.Context, srv *embedded.Server, dir string) error {
	_, err := RestoreWithProgress(ctx, srv, dir, nil)
	return err
}

// RestoreWithProgress is like [Restore], and returns the backup that it has restored. It calls report at each step and every
// few hundred messages. report may be nil. It runs on the calling goroutine, and should return promptly.
func RestoreWithProgress(ctx context.Context, srv *embedded.Server, dir string, report func(BackupProgress)) (BackupInfo, error) {
	b, err := backup.Find(dir)
	if err == nil {
		err = b.Restore(ctx, srv.Conn(), adaptReport(report))
	}
	if err != nil {
		return BackupInfo{}, wrapError("restore", restoreError{err})
	}
	return describeBackup(b), nil
}

// restoreError wraps ErrBackup without its text, which would suggest that writing the backup has failed.
type restoreError struct{ error }

func (e restoreError) Unwrap() []error { return []error{ErrBackup, e.error} }
