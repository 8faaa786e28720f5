package main

import (
	"fmt"
	"io"
	"strings"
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
A manifest lists them with their checksums, which "catga restore --check" verifies.

The nodes can keep running: they delay their writes for a moment, so that the backup is consistent. The command fails
if that is not possible, for example beside a busy node that does not respond. Progress goes to standard error.`,
		Example: "  catga backup /backup/monday",
		RunE: func(c *cobra.Command, args []string) error {
			return t.withAdmin(c, func(srv *embedded.Server) error {
				progress := newBackupProgress(t.backupProgressOutput(c), time.Now())
				hasStreams := false
				err := admin.BackupWithProgress(c.Context(), srv, args[0], func(p admin.BackupProgress) {
					hasStreams = hasStreams || strings.HasPrefix(p.Step, "copying")
					progress.show(p, time.Now())
				})
				progress.clearLine()
				if err != nil {
					return err
				}
				if !hasStreams {
					fmt.Fprintln(c.ErrOrStderr(), "Warning: the server has no streams, so the backup is empty. Check --server.")
				}
				return t.printSuccess(c, "Backup written to %s.", args[0])
			})
		},
	}
}

func (t *target) backupProgressOutput(c *cobra.Command) io.Writer {
	if wouldMixProgress(c, t.json) {
		return io.Discard
	}
	return c.ErrOrStderr()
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

// backupSummary is the JSON form of an admin.BackupInfo.
type backupSummary struct {
	Dir         string    `json:"dir"`
	Began       time.Time `json:"began"`
	Lineage     string    `json:"lineage"`
	HasManifest bool      `json:"has_manifest"`
	Streams     []string  `json:"streams"`
	Messages    uint64    `json:"messages"`
	Bytes       uint64    `json:"bytes"`
}

func newRestore(t *target) *cobra.Command {
	onlyCheck := false
	c := &cobra.Command{
		Use: "restore DIR", Short: "Restore streams and buckets from a backup, or check one",
		Args: cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs),
		Long: `Checks a backup, recreates its streams and buckets with their messages, and returns when they are replicated. If DIR
is a directory of backups, the command takes the newest. Progress goes to standard error.

Run it against new servers that have a data directory, before you start the nodes: it fails if a stream already
exists. To inspect the result first, use "catga status", "catga jobs" and "catga streams".

Embedded servers and "catga serve" can restore by themselves when they start, which is faster: see --restore-from.`,
		Example: `  catga restore /backup/monday
  catga restore /backups --check   # verify the newest backup, without a server`,
		RunE: func(c *cobra.Command, args []string) error {
			if onlyCheck {
				return t.checkBackup(c, args[0])
			}
			return t.withAdmin(c, func(srv *embedded.Server) error { return t.restoreBackup(c, srv, args[0]) })
		},
	}
	c.Flags().BoolVar(&onlyCheck, "check", false, "only verify the backup, which needs no server")
	return c
}

func (t *target) checkBackup(c *cobra.Command, dir string) error {
	info, err := admin.CheckBackup(c.Context(), dir)
	if err != nil {
		return err
	}
	printBackupWarnings(c, info)
	if t.json {
		info.Streams = append([]string{}, info.Streams...)
		return newPrinter(c.OutOrStdout()).printJSON(backupSummary(info))
	}
	return t.printSuccess(c, "The backup in %s is intact: %s.", info.Dir, describeBackup(info))
}

func (t *target) restoreBackup(c *cobra.Command, srv *embedded.Server, dir string) error {
	progress := newBackupProgress(t.backupProgressOutput(c), time.Now())
	info, err := admin.RestoreWithProgress(c.Context(), srv, dir, func(p admin.BackupProgress) { progress.show(p, time.Now()) })
	progress.clearLine()
	if err != nil {
		return err
	}
	printBackupWarnings(c, info)
	return t.printSuccess(c, "Restored %s: %s. You can start the nodes.", info.Dir, describeBackup(info))
}

func describeBackup(info admin.BackupInfo) string {
	text := fmt.Sprintf("%d streams with %d messages (%s) from %s",
		len(info.Streams), info.Messages, formatBytes(int64(info.Bytes)), info.Began.UTC().Format(time.RFC3339))
	if info.Lineage != "" {
		text += ", lineage " + info.Lineage
	}
	return text
}

func printBackupWarnings(c *cobra.Command, info admin.BackupInfo) {
	switch {
	case !info.HasManifest:
		fmt.Fprintln(c.ErrOrStderr(), "Warning: the backup has no manifest, so a missing stream cannot be detected.")
	case len(info.Streams) == 0:
		fmt.Fprintln(c.ErrOrStderr(), "Warning: the backup has no streams, because its server had none.")
	}
}
