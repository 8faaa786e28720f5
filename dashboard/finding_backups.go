package dashboard

import (
	"fmt"
	"time"

	"github.com/catga/catga-go/internal/storage/backupstatus"
)

// backupFindings reports periodic backups that have stopped, or whose latest attempt has failed.
func backupFindings(s *State) []Finding {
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
			"# This takes one on this machine:\ncatga backup catga-backup-" + s.Time.Format("20060102-150405"),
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
