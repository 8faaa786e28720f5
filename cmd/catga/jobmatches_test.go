package main

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

func TestJobsChangeOnlyWhatFlagsSelect(t *testing.T) {
	s := newShop(t)
	start := s.joinReports(t, new(atomic.Bool))
	for _, customer := range []string{"17", "18"} {
		start("failed"+customer, report{Error: "the disk is full"}, jobs.Label("customer", customer))
		start("later"+customer, report{}, cluster.After(time.Hour), jobs.Label("customer", customer))
	}
	const unchanged = `^2 delayed, 2 failed\n$`
	s.eventually(t, unchanged, "jobs", "count")

	for _, verb := range []string{"cancel", "delete"} {
		for want, args := range map[string][]string{
			`specify the IDs of jobs, or select`: nil,
			`either IDs or flags`:                {"later17", "--kind", "report"},
			`--kind is empty`:                    {"--kind", "", "--since", "1h"},
			`--state is empty`:                   {"--state", " "},
			`--label is empty`:                   {"--label", ""},
			`label customer has 0 bytes`:         {"--label", "customer="},
			`--until must be`:                    {"--until", "0s"},
			`unknown state`:                      {"--state", "gone"},
		} {
			s.want(t, 2, want, slices.Concat([]string{"jobs", verb, "--yes"}, args)...)
		}
		s.want(t, 2, `(?s)2 jobs of cluster shop .*nothing was changed`, "jobs", verb, "--kind", "report")
	}
	s.want(t, 2, `--children needs the IDs`, "jobs", "cancel", "--kind", "report", "--children", "--yes")
	s.want(t, 0, unchanged, "jobs", "count")

	s.want(t, 0, `^1 job canceled.\n$`, "jobs", "cancel", "--label", "customer=17", "--yes")
	s.want(t, 0, `^No matching job can be canceled.\n$`, "jobs", "cancel", "--label", "customer=17")
	if d := document[map[string]int](t, s, 0, "jobs", "delete", "--label", "customer=17", "--yes"); d["done"] != 2 || d["left"] != 0 {
		t.Errorf("the deletion reports %v, want 2 done and 0 left", d)
	}
	s.want(t, 0, `^1 delayed, 1 failed\n$`, "jobs", "count")
	if left := s.countDeadLetters(t); left != 1 {
		t.Errorf("%d dead letters are left, want that of the other customer", left)
	}
}

func TestJobsChangeOnlyWhatWasConfirmed(t *testing.T) {
	s := newShop(t)
	var fixed atomic.Bool
	start := s.joinReports(t, &fixed)
	start("counted", report{}, cluster.After(time.Hour))
	start("retried", report{Error: "the disk is full"})
	s.eventually(t, `retried +report +failed`, "jobs")

	confirmAfter := func(change func(), want string, args ...string) {
		t.Helper()
		var out bytes.Buffer
		root := newRoot()
		root.SetIn(onRead{strings.NewReader("y\n"), change})
		root.SetOut(&out)
		root.SetErr(&out)
		if code := run(t.Context(), root, append(args, "--server", s.url)); code != 0 || !matches(want, out.String()) {
			t.Errorf("%v exits with %d and prints %q, want 0 and %q", args, code, &out, want)
		}
	}
	confirmAfter(func() { start("newer", report{}, cluster.After(time.Hour)) }, `1 job canceled`, "jobs", "cancel", "--kind", "report")
	confirmAfter(func() {
		fixed.Store(true)
		s.want(t, 0, `queued to run now`, "jobs", "retry", "retried")
		s.eventually(t, `retried +report +done`, "jobs")
	}, `1 job changed after the count`, "jobs", "delete", "--state", "failed")
	s.want(t, 0, `^1 delayed, 1 done, 1 canceled\n$`, "jobs", "count")
}
