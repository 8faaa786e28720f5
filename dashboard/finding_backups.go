package dashboard

import (
	"fmt"
	"time"

	"github.com/catga/catga-go/internal/storage/backupstatus"
)

// backupFindings reports periodic backups that have stopped.
func backupFindings(s *State) []Finding {
	sample := s.evidence.storage()
	status := sample.backups
	if !status.IsOverdue(sample.at) {
		return nil
	}
	f := Finding{
		Level: "warn", Code: "backup_overdue", Title: "Periodic backups have stopped", Since: status.Deadline().UTC(), Lasts: true,
		Detail: fmt.Sprintf("A backup is due every %s, but %s.", formatDuration(status.Every), describeLatestBackup(status, sample.at)),
		fix: "# Check the logs of the nodes that call admin.BackupEvery. To end the backups, set BackupConfig.Off.\n" +
			"catga backup DIR",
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
	return fmt.Sprintf("the latest is %s old, in %s on %s", formatDuration(now.Sub(status.Began)), status.Dir, status.Node)
}

func (m *metrics) writeBackupMetrics(status *backupstatus.Status, now time.Time) {
	isOn := status != nil && status.Every > 0
	m.writeFamily("catga_backup_overdue", "gauge", "1 if the periodic backups have stopped; absent without them.")
	if isOn {
		m.writeSample("catga_backup_overdue", boolToFloat(status.IsOverdue(now)))
	}
	m.writeFamily("catga_backup_age_seconds", "gauge", "Age of the latest periodic backup.")
	if isOn && !status.Began.IsZero() {
		m.writeSample("catga_backup_age_seconds", now.Sub(status.Began).Seconds())
	}
}
