package dashboard

import (
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/storage/backupstatus"
	"github.com/catga/catga-go/internal/wire"
)

func TestStoppedBackupsAreReported(t *testing.T) {
	runScene(t, func(s *scene) {
		status := backupstatus.Status{Every: time.Hour, Began: time.Now().Add(-time.Hour), Node: "web-1", Dir: "/backups/1"}
		store := func() { s.must(status.Store(s.t.Context(), s.sender.Conn(), wire.Cluster(s.sender.Cluster()))) }
		store()
		s.wantText(scrape(s.sender), "catga_backup_overdue 0", "catga_backup_age_seconds 3600")

		status.Foreign, status.ForeignDir = 3, "/backups/0"
		store()
		lineage, _, _ := s.diagnose("backup_other_lineage")
		s.wantText(lineage.Found, "empty disk", "/backups/0 on web-1")

		status.Foreign = 0
		status.Missing = "the folder of stream S is missing"
		store()
		missing, _, _ := s.diagnose("backup_missing")
		s.wantText(missing.Found, "web-1 wrote /backups/1", status.Missing)

		status.Missing = ""
		status.Attempted, status.Error = time.Now(), "the disk is full"
		store()
		s.wantCodes("backup_failed")

		status.Began = status.Began.Add(-time.Hour)
		store()
		check, _, _ := s.diagnose("backup_overdue")
		s.wantText(check.Found+scrape(s.sender), "/backups/1 on web-1", "the disk is full", "\ncatga_backup_overdue 1")

		status.Every = 0
		store()
		if strings.Contains(scrape(s.sender), "\ncatga_backup_") {
			s.t.Error("backups that are off have metrics")
		}
	})
}
