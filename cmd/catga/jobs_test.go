package main

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/jobs"
)

type report struct {
	Error    string
	Approval bool
	Rounds   int    // how often the report continues
	Undo     bool   // whether it has an undo that keeps failing; it is then rejected, or retried if it has an Error
	Child    string // the Error of a child that the report waits for
}

func (report) Kind() string { return "report" }

// joinReports adds a node that runs reports. They fail with their Error until fixed is set.
func (s *shop) joinReports(t *testing.T, fixed *atomic.Bool) (start func(id string, r report, opts ...cluster.SendOption)) {
	t.Helper()
	n := must(cluster.New(s.srv.Conn(), cluster.Config{Cluster: "shop", Node: "reports"}))
	jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[report]) (int64, error) {
		switch {
		case m.Body.Rounds > 0:
			return 0, jobs.Continue(ctx, report{Rounds: m.Body.Rounds - 1})
		case m.Body.Undo:
			jobs.Undo(ctx, "refund", func(context.Context) error {
				return cluster.RetryAfter(time.Duration(m.Attempt/3)*time.Hour, errors.New("the account is closed"))
			})
			if m.Body.Error != "" {
				return 0, cluster.RetryAfter(time.Hour, errors.New(m.Body.Error))
			}
			return 0, &cluster.HandlerError{Code: 409, Message: "declined"}
		case m.Body.Approval:
			return jobs.AwaitSignal[int64](ctx, "approval", time.Hour)
		case m.Body.Child != "":
			if err := jobs.Start(ctx, n, m.ID+"-part", cluster.Any(), report{Error: m.Body.Child}); err != nil {
				return 0, err
			}
			if err := jobs.AwaitJobs(ctx, m.ID+"-part"); err != nil {
				return 0, err
			}
			sum, err := jobs.Result[int64](ctx, n, m.ID+"-part")
			return sum, cluster.Permanent(err)
		case m.Body.Error != "" && !fixed.Load():
			return 0, cluster.Permanent(errors.New(m.Body.Error))
		}
		return 1, nil
	})
	if err := n.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return func(id string, r report, opts ...cluster.SendOption) {
		t.Helper()
		if err := jobs.Start(t.Context(), n, id, cluster.Any(), r, opts...); err != nil {
			t.Fatal(err)
		}
	}
}

func TestJobs(t *testing.T) {
	s := newShop(t)
	s.want(t, 0, `^No jobs found.\n$`, "jobs")
	s.want(t, 0, `"jobs": \[\]`, "jobs", "ls", "-o", "json")
	s.want(t, 2, `there is no job x`, "jobs", "show", "x")
	var fixed atomic.Bool
	start := s.joinReports(t, &fixed)
	start("r17", report{Error: "the disk is full"}, jobs.Label("customer", "17"))
	start("r18", report{Error: "the disk is full"}, jobs.Label("customer", "18"))
	start("later", report{}, cluster.After(time.Hour))
	start("order", report{Approval: true})
	s.eventually(t, `^ID .*\nr17 +report +failed +1 of 11 .* ago +customer=17 +the disk is full\n$`,
		"jobs", "ls", "--state", "failed", "--label", "customer=17")
	s.eventually(t, `r18 +report +failed`, "jobs")
	s.eventually(t, `order .* waits for signal approval`, "jobs", "--kind", "report", "--since", "1h")
	s.want(t, 0, `^No jobs found`, "jobs", "--until", "1h")

	s.want(t, 0, `^1 delayed, 1 awaiting, 2 failed\n\nKIND .*\nreport +signal approval +1 .* order\n$`, "jobs", "count")
	s.want(t, 0, `^1 failed\n$`, "jobs", "count", "--label", "customer=17")
	if k := document[map[string]dashboard.Kind](t, s, 0, "work")["report"]; k.Suspended != 1 || k.Status == "idle" {
		t.Errorf("the kind is %+v", k)
	}
	s.want(t, 0, `(?s)SUSPENDED.*\nreport .*catga jobs count`, "work")

	first := document[jobs.Page](t, s, 0, "jobs", "ls", "--limit", "3")
	if rest := document[jobs.Page](t, s, 0, "jobs", "ls", "--cursor", first.Next); len(first.Jobs) != 3 || len(rest.Jobs) != 1 {
		t.Errorf("the pages are %+v and %+v", first, rest)
	}
	s.want(t, 0, `(?s)^r17  report  failed\n.*attempt +1 on reports\n.*error +the disk is full.*catga dead show \d+.*catga jobs retry r17`,
		"jobs", "show", "r17")
	if r := catga(t.Context(), "", "__complete", "jobs", "delete", "--server", s.url, ""); !strings.Contains(r.out, "r17\treport, failed") {
		t.Errorf("the completions are %+v", r)
	}

	fixed.Store(true)
	s.want(t, 2, `^catga: there is no job typo`, "jobs", "retry", "r17", "typo")
	s.want(t, 0, `^1 job queued to run now.\n$`, "jobs", "retry", "r17", "r17")
	s.eventually(t, `^r17  report  done`, "jobs", "show", "r17")
	s.want(t, 2, `^catga: job r17: the job cannot be retried: it is done; you can delete it, .*\n$`, "jobs", "retry", "r17")

	s.want(t, 2, `invalid JSON`, "jobs", "signal", "order", "approval", "{")
	if r := s.run(t, "jobs", "signal", "order", "approve"); r.code != 0 || !strings.Contains(r.err, "waiting for the signal approval") {
		t.Errorf("a mistyped signal gave %+v", r)
	}
	s.want(t, 0, `signal +approve, no wait has taken it`, "jobs", "show", " order ")
	s.want(t, 0, `order +report +awaiting`, "jobs", "--waits-for", "approval")
	s.want(t, 2, `not sent: the value must be a number`, "jobs", "signal", "order", "approval", `"yes"`, "--check")
	if r := s.run(t, "jobs", "signal", "order", "approval", `"yes"`); r.code != 0 || !strings.Contains(r.err, "must be a number") {
		t.Errorf("a wrong value from a script gave %+v", r)
	}
	s.eventually(t, `does not match the type`, "jobs", "show", "order")
	s.want(t, 0, `^Sent the signal`, "jobs", "signal", "order", "approval", "9007199254740993")
	s.eventually(t, `result +9007199254740993`, "jobs", "show", "order")

	s.want(t, 2, `nothing was changed`, "jobs", "cancel", "later")
	if d := document[map[string]int](t, s, 2, "jobs", "delete", "later", "r18", "--yes"); d["done"] != 1 || d["left"] != 1 {
		t.Errorf("deleted %v", d)
	}
	s.want(t, 0, `^No dead letters.\n$`, "dead")
	s.want(t, 0, `^1 job canceled.\n$`, "jobs", "cancel", "later", "--yes")
}

// A job whose steps are missing from the bucket cannot be inspected, but still accepts signals.
func TestJobsSendsNoSignalThatItCannotCheck(t *testing.T) {
	s := newShop(t)
	s.joinReports(t, new(atomic.Bool))("creates the bucket", report{})
	records := jobstore.New(jobstore.Config{NC: s.srv.Conn(), Cluster: "shop"})
	damaged := jobrecord.Record{ID: "order", Kind: "report", State: jobrecord.Waiting, Notes: jobrecord.Notes{Paged: true, Pages: 1}}
	if err := records.Write(t.Context(), &damaged); err != nil {
		t.Fatal(err)
	}
	s.want(t, 2, `stored steps are missing`, "jobs", "signal", "order", "approval", "1", "--check")
	// A job receives one value per name, so this one would be refused if the first had been sent.
	s.want(t, 0, `^Sent the signal`, "jobs", "signal", "order", "approval", "2", "--check=false")
}

func TestJobsSkipsAFailingUndo(t *testing.T) {
	s := newShop(t)
	s.joinReports(t, new(atomic.Bool))("r", report{Undo: true})
	s.eventually(t, `r +report +undoing +3 of 11 .* due in .*; undo refund: the account is closed`, "jobs", "--status", "UNDOING")
	s.want(t, 0, `(?s)actions +retry, skip-undo\n.*attempts 1 to 3: undo refund.*catga jobs skip-undo r\n`, "jobs", "show", "r")
	for _, action := range []string{"cancel", "delete"} {
		s.want(t, 2, `it is running its undos; .*catga jobs skip-undo`, "jobs", action, "r", "--yes")
	}
	s.want(t, 2, `nothing was changed`, "jobs", "skip-undo", "r")
	s.want(t, 2, `"typo" is not among .*refund`, "jobs", "skip-undo", "r", "typo", "--yes")
	s.want(t, 0, `^Skipped the undo refund of job r.\n$`, "jobs", "skip-undo", "r ", "--yes")
	s.eventually(t, `(?s)^r  report  failed.*error +declined.*skipped +refund`, "jobs", "show", "r")
	s.want(t, 2, `has no failing undo`, "jobs", "skip-undo", "r", "--yes")
}

func TestDropSaysThatAJobKeepsItsMessage(t *testing.T) {
	s := newShop(t)
	start := s.joinReports(t, new(atomic.Bool))
	start("r", report{Undo: true, Error: "the disk is full"})
	start("later", report{}, cluster.After(time.Hour))
	s.eventually(t, `retrying`, "queue", "--id", "r")
	refOf := func(state string) string {
		return document[queuedPage](t, s, 0, "queue", "--kind", "report", "--state", state).Messages[0].Ref
	}
	s.want(t, 0, `^1 job canceled, with undos still to run. 1 other message deleted.\n`,
		"queue", "drop", refOf("retrying"), refOf("delayed"), "--yes")
}

func TestPurgeSaysThatAJobKeepsItsMessage(t *testing.T) {
	s := newShop(t)
	s.joinReports(t, new(atomic.Bool))("r", report{Undo: true, Error: "the disk is full"})
	s.eventually(t, `retrying`, "queue", "--kind", " report ", "--state", " RETRYING ")
	s.want(t, 0, ``, "pause", "report", "--persistent")
	s.want(t, 0, `^1 message dropped.\n.*1 matching message still queued`, "queue", "purge", "--kind", "report", "--yes")
}

func TestJobsShowsContinuations(t *testing.T) {
	s := newShop(t)
	s.joinReports(t, new(atomic.Bool))("r", report{Rounds: 2})
	s.eventually(t, `(?s)^r  report  done.*continued +2 times.*"Rounds":0.*TIME \(.* continued`, "jobs", "show", "r")
	if d := document[jobs.Detail](t, s, 0, "jobs", "show", "r"); d.Continuations != 2 {
		t.Errorf("the job is %+v", d)
	}
}

func TestJobsShowsTheFamily(t *testing.T) {
	s := newShop(t)
	s.joinReports(t, new(atomic.Bool))("r", report{Child: "the disk is full"})
	s.eventually(t, `(?s)\nr +report +failed +1 failed .*\n  r-part +report +failed +the disk is full\n.*retry --children r\n`, "jobs", "show", "r")
	d := document[struct{ Family []jobs.Relative }](t, s, 0, "jobs", "show", "r-part")
	if len(d.Family) != 2 || d.Family[0].ID != "r" || d.Family[0].Depth != -1 {
		t.Errorf("the family is %+v", d.Family)
	}
}

func TestJobsRefusesEmptyInput(t *testing.T) {
	for pattern, args := range map[string][]string{
		`--kind is empty`:     {"ls", "--kind", ""},
		`--state is empty`:    {"--state", ""},
		`--label is empty`:    {"ls", "--label", ""},
		`--cursor is empty`:   {"ls", "--cursor", ""},
		`has no value`:        {"ls", "--label", "customer"},
		`two values`:          {"ls", "-l", "a=1", "-l", "a=2"},
		`--since must be`:     {"ls", "--since", "0"},
		`--until must be`:     {"ls", "--until", "-1h"},
		`--limit must be`:     {"ls", "--limit", "0"},
		`argument 2 is empty`: {"delete", "x", "", "--yes"},
		`at least 1 arg`:      {"retry"},
		`specify the IDs`:     {"cancel", "--yes"},
		`unknown command`:     {"remove", "x"},
	} {
		// The empty server makes the command fail in another way if it gets as far as connecting.
		if r := catga(t.Context(), "", append([]string{"jobs", "--server="}, args...)...); r.code != 2 || !matches(pattern, r.err) {
			t.Errorf("catga jobs %q: %+v, want %s", args, r, pattern)
		}
	}
}

func TestTextOfJobsStaysText(t *testing.T) {
	s := newShop(t)
	const id, evil = "a\x1b[2Jשלום\u202eb", "\x1b[2Jשלום \u202etxt\r\nnext\x07 \u009b31m"
	s.joinReports(t, new(atomic.Bool))(id, report{Error: evil}, jobs.Label("name", "\u202eשלום"))
	s.eventually(t, `failed`, "jobs")
	for _, args := range [][]string{{"ls"}, {"show", id}, {"show", evil}, {"cancel", id, "--yes"}, {"signal", id, evil}} {
		for _, format := range []string{"table", "json"} {
			r := s.run(t, append([]string{"jobs", "-o", format}, args...)...)
			if strings.ContainsFunc(r.out+r.err, func(c rune) bool { return c != '\n' && unicode.In(c, unicode.Cc, unicode.Cf) }) ||
				args[0] != "signal" && !strings.Contains(r.out+r.err, "שלום") {
				t.Errorf("catga jobs %q -o %s printed %q", args, format, r.out+r.err)
			}
		}
	}
}
