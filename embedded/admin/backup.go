package admin

import (
	"context"
	"fmt"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/internal/storage/disk"
)

// Backup writes all streams of the NATS account, with their messages and consumers, into dir. The directory must be empty
// or not exist; system files such as lost+found are ignored, so it can be the root of a volume. Each stream gets a
// subdirectory in the format of "nats stream backup", and manifest.json lists them with their SHA-256 checksums. The
// largest stream temporarily takes twice its space.
//
// The nodes can keep running. The backup holds what a crash of all nodes would have left at one moment during the call:
// everything that was accepted before the call is either finished or still there, and recently finished work can run
// again. For that moment, the nodes delay their writes, usually by some milliseconds and by 1.5 s at most. No write waits
// until its deadline. The streams of other programs are each copied at a moment of their own, as by "nats stream backup",
// which can omit a scheduled message that becomes due during the copy.
//
// Backup retries for a minute, for example while a server or a node fails over. It fails if it cannot get a consistent
// copy, as when the streams keep changing beside a node that does not respond or on nats-server 2.14. After an error or a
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

// BackupProgress describes a running backup or restore.
type BackupProgress struct {
	// Step says what is being done, such as "copying catga_shop_WORK". It is meant for people.
	Step string
	// Bytes is how much of Total has been copied, before compression. Total can grow.
	Bytes, Total uint64
	// Retrying is the error of an attempt that is about to be repeated, and otherwise nil.
	Retrying error
}

// BackupWithProgress is like [Backup], and calls report at each step and every few megabytes. report may be nil. It runs
// on the calling goroutine, and should return promptly.
func BackupWithProgress(ctx context.Context, srv *embedded.Server, dir string, report func(BackupProgress)) error {
	if err := backup.Write(ctx, srv.Conn(), dir, adaptReport(report)); err != nil {
		return wrapError("backup", explainBackupError(err))
	}
	return nil
}

func adaptReport(report func(BackupProgress)) func(backup.Progress) {
	return func(p backup.Progress) {
		if report != nil {
			report(BackupProgress(p))
		}
	}
}

// explainBackupError wraps err in ErrBackup, with advice if it comes from the file system.
func explainBackupError(err error) error {
	if advice := disk.Advice(err); advice != "" {
		return fmt.Errorf("%w: %w: %s, or choose another directory", ErrBackup, err, advice)
	}
	return fmt.Errorf("%w: %w", ErrBackup, err)
}
