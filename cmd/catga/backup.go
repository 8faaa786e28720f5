package main

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
)

func newBackup(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "backup DIR", Short: "Back up all streams and buckets to a directory",
		Args: cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs),
		Long: `Writes all streams and buckets with their messages into an empty directory, in the format of "nats stream backup".

The nodes can keep running: they delay their writes for a moment, so that the backup is consistent. The command fails
if that is not possible, for example beside busy nodes of an older release. Progress goes to standard error.`,
		Example: "  catga backup /backup/monday",
		RunE: func(c *cobra.Command, args []string) error {
			return t.withAdmin(c, func(srv *embedded.Server) error {
				progress := newBackupProgress(c.ErrOrStderr(), time.Now())
				err := admin.BackupWithProgress(c.Context(), srv, args[0], func(p admin.BackupProgress) { progress.show(p, time.Now()) })
				progress.clearLine()
				if err != nil {
					return err
				}
				return t.printSuccess(c, "Backup written to %s.", args[0])
			})
		},
	}
}

// backupProgress rewrites one line on a terminal. Elsewhere it adds a line every few seconds, so a quick backup is silent.
type backupProgress struct {
	out      io.Writer
	terminal bool
	shownAt  time.Time
	warning  string // the latest one
}

func newBackupProgress(out io.Writer, now time.Time) *backupProgress {
	return &backupProgress{out: out, terminal: isTerminal(out), shownAt: now}
}

func (b *backupProgress) show(p admin.BackupProgress, now time.Time) {
	const logInterval = 5 * time.Second
	line := fmt.Sprintf("%3d%% of %s, %s", 100*p.Bytes/max(p.Total, 1), formatBytes(int64(p.Total)), sanitize(p.Step))
	b.clearLine()
	if p.Retrying != nil && p.Retrying.Error() != b.warning {
		b.warning = p.Retrying.Error()
		fmt.Fprintln(b.out, "Retrying:", sanitize(b.warning))
	}
	switch {
	case b.terminal:
		fmt.Fprintf(b.out, "%.79s", line) // A line that wraps could not be cleared.
	case now.Sub(b.shownAt) >= logInterval:
		b.shownAt = now
		fmt.Fprintln(b.out, line)
	}
}

func (b *backupProgress) clearLine() {
	if b.terminal {
		fmt.Fprint(b.out, "\r\x1b[K")
	}
}

func newRestore(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "restore DIR", Short: "Restore streams and buckets from a backup",
		Args: cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs),
		Long: `Recreates the streams and buckets of a backup, with their messages. Run it against new servers that have a data
directory, before you start the nodes: it fails if a stream already exists. To check the result first, use
"catga status", "catga jobs" and "catga streams".

After moving from one server to three, run "catga replicate 3".`,
		Example: "  catga restore /backup/monday",
		RunE: func(c *cobra.Command, args []string) error {
			return t.withAdmin(c, func(srv *embedded.Server) error {
				if err := admin.Restore(c.Context(), srv, args[0]); err != nil {
					return err
				}
				return t.printSuccess(c, "Restored %s. You can start the nodes.", args[0])
			})
		},
	}
}
