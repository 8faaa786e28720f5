package main

import (
	"bytes"
	"context"
	"encoding/json"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

func TestNegativeNumbersAreRefused(t *testing.T) {
	out, err := natstest.Command(t.Context(), "-transfers", "-3").CombinedOutput()
	if err == nil || !strings.HasPrefix(string(out), "ledger: -transfers") {
		t.Errorf("%v: %s", err, out)
	}
}

func TestNoCentIsMissing(t *testing.T) {
	natstest.Scenario(t)
	stop := 1
	if runtime.GOOS == "windows" {
		stop = 0
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := natstest.Command(ctx, "-json", "-transfers", "500", "-kill", "1", "-stop", strconv.Itoa(stop))
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %s%s", err, &stdout, &stderr)
	}
	var r report
	if err := json.Unmarshal(stdout.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	if r.Transfers != 500 || r.Killed != 1 || r.Stopped != stop || r.Before == 0 || r.Before != r.After || r.Notices != 500 {
		t.Errorf("%+v", r)
	}
	if stderr.Len() > 0 {
		t.Errorf("stderr is not empty: %s", &stderr)
	}
}

// A redelivered message changes nothing and sends nothing.
func TestMessagesCountOnce(t *testing.T) {
	srv, err := embedded.Start(t.Context(), embedded.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	b, err := join(t.Context(), srv.Conn())
	if err != nil {
		t.Fatal(err)
	}
	defer b.node.Close()
	for _, step := range []struct {
		name   string
		number int
		cents  int // in the account afterwards
	}{
		{"first", 1, 5},
		{"second", 2, 10},
		{"first again", 1, 10},
		{"second again", 2, 10},
		{"fourth, because the third one was for another account", 4, 15},
	} {
		m := &cluster.Msg[transfer]{ID: strconv.Itoa(step.number), Body: transfer{From: "alice", To: "bob", Cents: 5}}
		if err := b.transfer(t.Context(), m); err != nil {
			t.Errorf("%s: %v", step.name, err)
		}
		if a, err := b.accounts.Get(t.Context(), accountPrefix+"bob"); err != nil || a.Cents != step.cents {
			t.Errorf("%s: %d cents, want %d: %v", step.name, a.Cents, step.cents, err)
		}
		if notices, err := b.countNotices(t.Context(), step.cents/5); err != nil || notices != step.cents/5 {
			t.Errorf("%s: %d notices, want %d: %v", step.name, notices, step.cents/5, err)
		}
	}
}
