package main_test

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

// These tests run the command as a script does, in a process of its own, and compare it with golden files.
// They ignore all text that is meant for people.

// helpFlag matches a flag in the help text: its shorthand, name, type and, if that is a string, its default.
var helpFlag = regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w-]+)(?:\[=true\|false\]| (\S+))?  .*?(?:\(default (".*")\))?$`)

func TestReleasedCommandsAndFlags(t *testing.T) {
	t.Parallel()
	facts := releasetest.Facts{}
	for command := range strings.SplitSeq("status,doctor,top,nodes,work,owners,events,ui,dead,dead ls,dead show,"+
		"dead replay,dead drop,pause,resume,send,call,demo,serve,backup,restore,replicate,remove,permissions,"+
		"completion bash,completion fish,completion powershell,completion zsh,"+
		"limits,topics,topics ls,topics read,state,state ls,state get,queue,queue ls,queue show,queue run,queue drop,"+
		"queue purge,groups,groups ls,groups rewind,groups skip,schedules,schedules ls,schedules trigger,streams,"+
		"streams ls,streams set,streams upgrade,jobs,jobs ls,jobs show,jobs retry,jobs cancel,jobs delete,jobs signal,"+
		"publish,version,jobs count,jobs push,queue dead-letter,jobs skip-undo,retire,servers,presence,"+
		"schedules pause,schedules resume,schedules rm", ",") {
		help, _ := runToEnd(t, natstest.Command(t.Context(), append(strings.Fields(command), "--help")...))
		if _, usage, _ := strings.Cut(string(help), "Usage:\n"); strings.HasPrefix(usage, "  catga "+command) {
			facts.Add("%s", command)
		}
		_, flags, _ := strings.Cut(string(help), "Flags:\n")
		for _, m := range helpFlag.FindAllStringSubmatch(flags, -1) {
			shorthand, name, kind, byDefault := m[1], m[2], m[3], m[4]
			if kind == "" {
				kind = "switch"
			} else if !slices.Contains([]string{"duration", "float", "int", "strings"}, kind) {
				kind = "value" // A usage text can choose another placeholder.
			}
			facts.Add("%s %s %s", command, name, kind)
			if shorthand != "" {
				facts.Add("%s %s is %s", command, shorthand, name)
			}
			if byDefault != "" {
				facts.Add("%s %s defaults to %s", command, name, byDefault)
			}
		}
	}
	if err := facts.Check("testdata/flags.txt"); err != nil {
		t.Error(err)
	}
}

func TestReleasedOutputAndExitCodes(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	url, node := startReleasedFixture(t, func(*cluster.Node) {})
	facts := releasetest.Facts{}
	placeholders := map[string]string{"DIR": filepath.Join(t.TempDir(), "backup"), "CLOSED": natstest.Addrs(t, 1)[0]}
	placeholders["SECOND"] = filepath.Join(t.TempDir(), "backup")
	placeholders["MISSING"] = filepath.Join(t.TempDir(), "missing")
	command := func(line string) *exec.Cmd {
		args := strings.Fields(line)
		for i, arg := range args {
			args[i] = cmp.Or(placeholders[arg], arg)
		}
		cmd := natstest.Command(ctx, append(args, "-o", "json")...)
		cmd.Env = append(cmd.Env, "NATS_URL="+url, "CATGA_CLUSTER=", "NATS_CONTEXT=", "NATS_CREDS=")
		return cmd
	}
	record := func(situation string, lines ...string) {
		t.Helper()
		for _, line := range lines {
			label := situation + ": " + line
			out, code := runToEnd(t, command(line))
			facts.Add("%s: exit code %d", label, code)
			if len(out) > 0 {
				if err := facts.AddJSON(label, out); err != nil {
					t.Error(err)
				}
			}
		}
	}

	record("healthy", "status", "dead ls", "nodes", "nodes a", "owners", "owners --key k", "permissions shop a",
		"call price {}", "call price {} --node a", "call price {} --all", "backup DIR", "replicate 1")
	record("refused", "nonsense", "status --nonsense", "nodes nobody", "work nothing", "dead show 999", "dead drop",
		"send job {", "send nothing {}", "call nothing {}", "send job {} --node a --all", "restore DIR", "replicate x",
		"remove")
	record("no cluster", "status --cluster other")
	record("no server", "status --server CLOSED")

	record("sending", "send job {} --key k --id one")
	awaitDeadLetters(t, node, 1)
	record("sending", "send job {}", "send job {} --node a", "send job {} --all", "send job {} --after 1h")
	awaitDeadLetters(t, node, 4)
	for letter, err := range node.DeadLetters().List(ctx, "job") {
		if err != nil {
			t.Fatal(err)
		}
		placeholders["SEQ"] = fmt.Sprint(letter.Seq)
	}
	record("failing", "status", "status --critical", "doctor")
	record("failing", "call price {}")
	whileBusy(t, node, func() { record("failing", "work") })
	record("failing", "work job", "dead", "dead ls --kind job --since 1h", "dead show SEQ",
		"dead drop SEQ", "dead drop SEQ --yes", "pause job", "dead replay --kind job --per-second 100 -y",
		"resume job --node a")

	events := command("events")
	out, err := events.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := events.Start(); err != nil {
		t.Fatal(err)
	}
	first, err := bufio.NewReader(out).ReadBytes('\n')
	if err := errors.Join(err, facts.AddJSON("events", first), events.Process.Signal(os.Interrupt)); err != nil {
		t.Error(err)
	}
	_ = events.Wait() // The exit code is checked below.
	facts.Add("events: exit code %d", events.ProcessState.ExitCode())

	url, node = startReleasedFixture(t, releasetest.HandleWorkload)
	if err := releasetest.StartWorkload(ctx, node); err != nil {
		t.Fatal(err)
	}
	placeholders["READY"] = findQueued(t, node, cluster.QueuedFilter{Lane: "org"})
	placeholders["DELAYED"] = findQueued(t, node, cluster.QueuedFilter{ID: "mail"})
	placeholders["RETRYING"] = findQueued(t, node, cluster.QueuedFilter{Kind: "ledger", State: cluster.QueuedRetrying})
	placeholders["EVENT"] = findQueued(t, node, cluster.QueuedFilter{Group: "billing", State: cluster.QueuedRetrying})
	record("inspecting", "version", "status", "doctor", "work", "work render", "limits", "limits render", "limits ledger",
		"topics", "topics read room", "state", "state ls accounts", "state get accounts ann", "groups", "schedules",
		"streams", "dead ls --lane org --header Tenant=t", "queue", "queue --kind ledger --key k --header Tenant=t --limit 1",
		"queue show RETRYING", "queue show READY", "queue show DELAYED", "queue purge --lane org --dry-run", "jobs",
		"jobs --state failed --label customer=17 --since 1h", "jobs --limit 1", "jobs show done", "jobs show failed",
		"jobs show delayed", "jobs show suspended", "jobs show suspended-child", "jobs show booked", "jobs show undoing",
		"jobs show undone", "jobs count", "jobs --waits-for any", "queue --group billing", "queue show EVENT")
	record("refused", "state get accounts nobody", "queue show nonsense", "queue run READY", "queue purge",
		"queue drop READY", "jobs show nothing", "jobs retry done", "jobs delete delayed --yes", "jobs cancel delayed",
		"groups rewind nobody --to beginning --yes", "groups skip billing --to end", "schedules trigger nothing",
		"streams set nothing --max-age 1h", "jobs push nothing bag 1", "jobs signal booked paid 17 --check",
		"jobs retry done --children", "queue dead-letter nonsense")
	record("inspecting", "servers", "jobs --status undoing")
	record("refused", "jobs skip-undo done --yes", "jobs --status nonsense", "retire a --mail reroute --yes")
	record("inspecting", "owners", "owners --spread scrape --key site", "backup SECOND", "restore SECOND --check")
	record("refused", "owners --spread scrape", "owners --spread nothing --key site", "restore MISSING --check")
	record("inspecting", "presence", "presence users", "presence users a", "presence nothing")
	record("refused", "presence *")
	record("managing", "jobs skip-undo undoing --yes")
	record("managing", "jobs push booked bag 2 --unique two", "queue dead-letter EVENT")
	record("managing", "queue run RETRYING", "queue drop READY --yes", "queue purge --lane org --yes", "jobs retry failed",
		"jobs cancel delayed --children --yes", "jobs delete done --yes", "jobs signal suspended approval true",
		"publish paid {} --key k --id one", "send render {} --lane org", "groups rewind billing --to beginning --yes",
		"groups skip billing paid --to end --yes", "schedules trigger daily", "streams set dead --max-age 1000h",
		"streams upgrade", "pause render --persistent", "resume parked --persistent")
	record("managing", "schedules pause daily", "schedules", "schedules resume daily", "schedules rm daily --yes")
	record("refused", "schedules pause nothing", "schedules rm daily")

	if err := facts.Check("testdata/output.txt"); err != nil {
		t.Error(err)
	}
}

// findQueued returns the ref of the first message that matches f.
func findQueued(t *testing.T, node *cluster.Node, f cluster.QueuedFilter) string {
	t.Helper()
	for m, err := range node.Queued().Find(t.Context(), f) {
		if err != nil {
			t.Fatal(err)
		}
		return m.Ref
	}
	t.Fatalf("no message matches %+v", f)
	return ""
}

// startReleasedFixture starts a cluster of one node, which has a schedule, leads an election, answers "price" and
// turns every "job" except inStock into a dead letter. setup can add handlers.
func startReleasedFixture(t *testing.T, setup func(*cluster.Node)) (url string, node *cluster.Node) {
	t.Helper()
	srv, err := embedded.Start(t.Context(), embedded.Config{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = srv.Close() })
	node, err = cluster.New(srv.Conn(), cluster.Config{
		Cluster: "shop", Node: "a", Endpoint: "http://127.0.0.1:1", Metadata: map[string]string{"zone": "z", "version": "1"},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	node.HandleRaw("job", func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
		if string(m.Body.Data) == inStock {
			return cluster.Raw{}, nil
		}
		return cluster.Raw{}, cluster.Permanent(errors.New("out of stock"))
	})
	cluster.HandleCall(node, func(context.Context, *cluster.Msg[priceRequest]) (int, error) { return 42, nil })
	elected := make(chan struct{}, 10)
	cluster.Lead(node, "billing", func(ctx context.Context, _ cluster.Term) error {
		elected <- struct{}{}
		<-ctx.Done()
		return nil
	})
	setup(node)
	if err := node.Join(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := node.Schedule(t.Context(), "yearly", "@every 8760h", cluster.Raw{Name: "job", Data: []byte("{}")}); err != nil {
		t.Fatal(err)
	}
	<-elected
	return srv.ClientURL(), node
}

type priceRequest struct{}

func (priceRequest) Kind() string { return "price" }
func (priceRequest) Returns(int)  {}

// inStock is the body of a "job" that succeeds.
const inStock = `{"in_stock":true}`

// whileBusy keeps "job" and "price" at work while f runs, because a kind is idle a few seconds after its last message.
func whileBusy(t *testing.T, node *cluster.Node, f func()) {
	t.Helper()
	work := func() {
		sendErr := node.Send(t.Context(), cluster.Any(), cluster.Raw{Name: "job", Data: []byte(inStock)})
		_, callErr := cluster.Call(t.Context(), node, cluster.Any(), priceRequest{})
		if err := errors.Join(sendErr, callErr); err != nil {
			t.Error(err)
		}
	}
	work()

	done := make(chan struct{})
	var worker sync.WaitGroup
	defer worker.Wait()
	defer close(done)
	worker.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(100 * time.Millisecond):
				work()
			}
		}
	})
	f()
}

func awaitDeadLetters(t *testing.T, node *cluster.Node, n int) {
	t.Helper()
	natstest.Eventually(t, "the jobs are dead letters", func() bool {
		groups, err := node.DeadLetters().Groups(t.Context(), cluster.DeadFilter{})
		return err == nil && len(groups) == 1 && groups[0].Count == n
	})
}

// runToEnd runs cmd and returns its standard output and exit code.
func runToEnd(t *testing.T, cmd *exec.Cmd) (stdout []byte, code int) {
	t.Helper()
	stdout, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		t.Logf("catga %s: %s", strings.Join(cmd.Args[1:], " "), exit.Stderr)
	} else if err != nil {
		t.Fatal(err)
	}
	return stdout, cmd.ProcessState.ExitCode()
}
