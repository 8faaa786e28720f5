package datadir

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestElectionTimeoutSurvivesARollback(t *testing.T) {
	d := &Dir{Path: t.TempDir()}
	expect := func(step string, stepErr error, want time.Duration, wantFlag bool) {
		t.Helper()
		if stepErr != nil {
			t.Fatalf("%s: %v", step, stepErr)
		}
		got, err := d.ElectionTimeout()
		if flag := d.hasFlag(fastFailoverFile); got != want || err != nil || flag != wantFlag {
			t.Errorf("%s: got %v, the flag %v and the error %v, want %v and %v", step, got, flag, err, want, wantFlag)
		}
	}

	expect("no file", nil, 4*time.Second, false)
	expect("only the flag", d.setFlag(fastFailoverFile, true), time.Second, true)
	expect("long", d.RecordElectionTimeout(2*time.Second), 2*time.Second, false)
	expect("shortened during a rollback", d.setFlag(fastFailoverFile, true), time.Second, true)
	expect("short", d.RecordElectionTimeout(time.Second/2), time.Second/2, true)
	expect("raised during a rollback", d.setFlag(fastFailoverFile, false), 4*time.Second, false)
	expect("fast", d.RecordElectionTimeout(time.Second), time.Second, true)

	if err := os.WriteFile(filepath.Join(d.Path, electionTimeoutFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := d.ElectionTimeout(); got != time.Second || err == nil {
		t.Errorf("damaged: got %v and the error %v, want 1s and an error", got, err)
	}
	expect("repaired", d.RecordElectionTimeout(time.Second), time.Second, true)
}
