package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded/admin"
)

func TestBackupProgressInALog(t *testing.T) {
	var out strings.Builder
	var began time.Time
	progress := newBackupProgress(&out, began)
	for second := range 8 {
		p := admin.BackupProgress{Step: "copying A", Bytes: uint64(second) << 20, Total: 10 << 20}
		if second > 5 {
			p.Retrying = errors.New("no quorum")
		}
		progress.show(p, began.Add(time.Duration(second)*time.Second))
	}
	if want := " 50% of " + formatBytes(10<<20) + ", copying A\nRetrying: no quorum\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
