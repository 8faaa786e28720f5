package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/internal/storage/disk"
)

// Backup writes all streams of the NATS account, with their messages and consumers, into dir. The directory must be empty
// or not exist; system files such as lost+found are ignored, so it can be the root of a volume. Each stream gets a
// subdirectory in the format of "nats stream backup". The largest stream temporarily takes twice its space.
//
// The nodes can keep running. The backup holds what a crash of all nodes would have left at one moment during the call:
// everything that was accepted before the call is either finished or still there, and recently finished work can run
// again. For that moment, the nodes delay their writes, usually by some milliseconds and by 1.5 s at most. No write waits
// until its deadline. The streams of other programs are each copied at a moment of their own.
//
// Backup retries for a minute, for example while a server or a node fails over. It fails if it cannot get a consistent
// copy, as when the streams keep changing beside a node of an older release or on nats-server 2.14. After an error or a
// crash, [Restore] refuses the directory.
//
// A restricted NATS user must be allowed to publish to $JS.API.STREAM.LIST, $JS.SNAPSHOT.ACK.>, and for each stream to
// STREAM.SNAPSHOT, STREAM.INFO, STREAM.MSG.GET, DIRECT.GET and CONSUMER.LIST under $JS.API. It and the nodes must also be
// allowed to publish and subscribe to catga.<cluster>.touch.>.
//
// The error wraps [ErrBackup]. It also wraps the error of ctx if that is done.
func Backup(ctx context.Context, srv *embedded.Server, dir string) error {
	return BackupWithProgress(ctx, srv, dir, nil)
}

// BackupProgress describes a running backup.
type BackupProgress struct {
	// Step says what the backup is doing, such as "copying catga_shop_WORK". It is meant for people.
	Step string
	// Bytes is how much of Total has been copied, before compression. Total can grow.
	Bytes, Total uint64
	// Retrying is the error of an attempt that is about to be repeated, and otherwise nil.
	Retrying error
}

// BackupWithProgress is like [Backup], and calls report at each step and every few megabytes. report may be nil. It runs
// on the calling goroutine, and should return promptly.
func BackupWithProgress(ctx context.Context, srv *embedded.Server, dir string, report func(BackupProgress)) error {
	err := backup.Write(ctx, srv.Conn(), dir, func(p backup.Progress) {
		if report != nil {
			report(BackupProgress(p))
		}
	})
	if err != nil {
		return wrapError("backup", explainBackupError(err))
	}
	return nil
}

// explainBackupError wraps err in ErrBackup, with advice if it comes from the file system.
func explainBackupError(err error) error {
	if advice := disk.Advice(err); advice != "" {
		return fmt.Errorf("%w: %w: %s, or choose another directory", ErrBackup, err, advice)
	}
	return fmt.Errorf("%w: %w", ErrBackup, err)
}

// Restore recreates the streams in a backup, with their messages and consumers. The backup can come from [Backup] or
// from "nats stream backup". Call Restore before you start the nodes.
//
// The buckets for locks and heartbeats are created empty, so that fencing tokens do not repeat. The nodes that were
// running during the backup count as crashed.
//
// Restore fails at the first stream that already exists, and keeps the streams that it has restored until then. Streams
// get one replica on a standalone server, and in a cluster as many as they had in the backup (see [Replicate]).
//
// The error wraps [ErrBackup] and names the stream. It also wraps the error of ctx if that is done.
func Restore(ctx context.Context, srv *embedded.Server, dir string) error {
	if err := backup.Restore(ctx, srv.Conn(), dir); err != nil {
		return wrapError("restore", explainRestoreError(err))
	}
	return nil
}

// restoreError wraps ErrBackup without its text, which would suggest that the backup is damaged.
type restoreError struct{ error }

func (e restoreError) Unwrap() []error { return []error{ErrBackup, e.error} }

// explainRestoreError wraps err in ErrBackup, with advice if a stream already exists.
func explainRestoreError(err error) error {
	const streamExists = 10130 // JSStreamNameExistRestoreFailedErr in nats-server
	if refusal, ok := errors.AsType[*jetstream.APIError](err); ok && refusal.ErrorCode == streamExists {
		err = fmt.Errorf("%w: restore into empty servers, before any node has started", err)
	}
	return restoreError{err}
}
