package dashboard

import (
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/storage/backupstatus"
)

func backupFindings(s *State) []Finding {
	return slices.Concat(lineageFindings(s.evidence.storage().backups), failedBackupFindings(s), missingBackupFindings(s))
}

// missingBackupFindings reports that the latest backup was removed, in whole or in part.
func missingBackupFindings(s *State) []Finding {
	status := s.evidence.storage().backups
	if status.Every == 0 || status.Missing == "" {
		return nil
	}
	return []Finding{{
		Level: "warn", Code: codeBackupMissing, Title: "The latest backup is missing or incomplete",
		Detail: fmt.Sprintf("%s wrote %s, and cannot open it any more: %s.", status.Node, status.Dir, status.Missing),
		fix: "# Check that its volume is mounted, and that nothing moves or deletes it. This lasts until it is back, or until\n" +
			"# the next periodic backup. Meanwhile, this takes one on this machine:\n" + suggestBackup(s.Time),
	}}
}

// suggestBackup returns the command that takes a backup into a directory whose name has a time.
func suggestBackup(at time.Time) string {
	return "catga backup catga-backup-" + at.Format("20060102-150405")
}

// lineageFindings reports backups of other data next to those of the cluster.
func lineageFindings(status backupstatus.Status) []Finding {
	if status.Every == 0 || status.Foreign == 0 {
		return nil
	}
	return []Finding{{
		Level: "warn", Code: codeBackupOtherLineage, Title: "There are backups of other data", Since: status.Since.UTC(), Lasts: true,
		Detail: fmt.Sprintf("The service has probably started on an empty disk: the backup %s on %s has another lineage than the cluster. "+
			"Such backups are never removed, and there are %d.", status.ForeignDir, status.Node, status.Foreign),
		fix: "# To get that data back, stop the service, give each server an empty directory, and set CATGA_RESTORE_FROM to that backup.\n" +
			"# That discards what was written since. Otherwise, move the backups of the other lineage away.",
	}}
}

// failedBackupFindings reports periodic backups that have stopped, or whose latest attempt has failed.
func failedBackupFindings(s *State) []Finding {
	sample := s.evidence.storage()
	status := sample.backups
	hasFailed := status.Every > 0 && status.Error != ""
	if !status.IsOverdue(sample.at) && !hasFailed {
		return nil
	}
	f := Finding{
		Level: "warn", Code: codeBackupOverdue, Title: "Periodic backups have stopped", Since: status.Deadline().UTC(), Lasts: true,
		Detail: fmt.Sprintf("A backup is due every %s, but %s.", formatDuration(status.Every), describeLatestBackup(status, sample.at)),
		fix: "# Check the logs of the nodes that call admin.BackupEvery. To end the backups, set BackupConfig.Off.\n" +
			"# This takes one on this machine:\n" + suggestBackup(s.Time),
	}
	if !status.IsOverdue(sample.at) {
		f.Code, f.Title, f.Since, f.Lasts = codeBackupFailed, "A periodic backup failed", status.Attempted.UTC(), false
		f.Detail = "It will be retried, and " + describeLatestBackup(status, sample.at) + "."
	}
	if status.Error != "" {
		f.Detail += " " + status.Error
	}
	return []Finding{f}
}

func describeBackups(s *State) Check {
	sample := s.evidence.storage()
	if sample.backups.Every == 0 {
		return Check{}
	}
	return Check{Found: describeLatestBackup(sample.backups, sample.at)}
}

func describeLatestBackup(status backupstatus.Status, now time.Time) string {
	if status.Began.IsZero() {
		return "none has succeeded yet"
	}
	return fmt.Sprintf("the latest backup is %s old, in %s on %s", formatDuration(now.Sub(status.Began)), status.Dir, status.Node)
}
