package jobs

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	bench.RunRole()
	m.Run()
}

// run runs cases for a moment and returns the peers of each one.
func run(t *testing.T, s *Suite, names ...string) map[string][]string {
	t.Helper()
	natstest.Scenario(t)
	s.size = size{sample: 10 * time.Millisecond, backlog: 20, large: 50, latency: 2}
	var buf bytes.Buffer
	if err := s.Run(t.Context(), bench.NewPrinter(&buf, true), bench.Options{Rounds: 1, Cases: names}); err != nil {
		t.Fatal(err)
	}
	got := map[string][]string{}
	for lines := bufio.NewScanner(&buf); lines.Scan(); {
		var r bench.Result
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			t.Fatalf("%s: %v", lines.Text(), err)
		}
		isCost := strings.Contains(r.Case, caseLatency) || strings.Contains(r.Case, caseJobsMemory)
		if r.Suite != suiteName || r.Unit == "" || r.Ours <= 0 || r.Theirs == nil || *r.Theirs <= 0 || r.Ratio == nil ||
			r.LowerIsBetter != isCost || s.servers != nil && r.Servers != s.servers() {
			t.Errorf("incomplete: %s", lines.Text())
		}
		if runtime.GOOS == "linux" && (r.OursUsed == nil || r.OursUsed.Memory <= 1 || r.TheirsUsed == nil || r.TheirsUsed.Memory <= 1) {
			t.Errorf("no memory: %s", lines.Text())
		}
		got[r.Case] = append(got[r.Case], r.Peer)
	}
	return got
}

// expectLines runs cases on all servers. The figures mean nothing, but each line must be complete.
func expectLines(t *testing.T, servers int, names ...string) {
	t.Helper()
	var missing strings.Builder
	got := run(t, &Suite{Progress: &missing, servers: func() int { return servers }}, names...)
	if missing.Len() > 0 {
		t.Fatalf("this test needs all servers:\n%s", missing.String())
	}
	for _, name := range names {
		i := slices.IndexFunc(cases, func(c jobCase) bool { return c.name == name })
		if want := cases[i].peers[1:]; !slices.Equal(got[name], want) {
			t.Errorf("%s: lines for %v, want %v", name, got[name], want)
		}
	}
}

func TestEveryCasePrintsItsLines(t *testing.T) { expectLines(t, 1, (&Suite{}).Cases()...) }

func TestEveryPeerRunsOnReplicatedServers(t *testing.T) {
	expectLines(t, 3, caseSend64, caseBacklog, caseJobsTx16, caseJobsBacklog)
}

// TestReplicationIsSynchronous checks that no peer acknowledges a job that only one server has.
func TestReplicationIsSynchronous(t *testing.T) {
	natstest.Scenario(t)
	for _, name := range []string{peerMessages, peerJetStream, peerRiver, peerAsynq} {
		t.Run(name, func(t *testing.T) {
			srv, q := startPeer(t, name, environment{servers: 3})
			if peers[name].server == serverCatga || peers[name].server == serverNATS {
				// The surviving server must be the leader, or the send would fail for lack of one.
				if err := moveLeaders(t.Context(), srv.url); err != nil {
					t.Fatal(err)
				}
				expectReplicas(t, srv.url)
			}
			if err := q.send(t.Context(), newJob()); err != nil {
				t.Fatal(err)
			}
			srv.stopOthers()
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			if q.send(ctx, newJob()) == nil {
				t.Error("a job was acknowledged without a replica")
			}
		})
	}
}

// expectReplicas checks that all streams have three replicas, and that the server at url leads them.
func expectReplicas(t *testing.T, url string) {
	t.Helper()
	nc, err := nats.Connect(url)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	streams, count := js.ListStreams(t.Context()), 0
	for info := range streams.Info() {
		if count++; info.Config.Replicas != 3 || info.Cluster.Leader != nc.ConnectedServerName() {
			t.Errorf("%s has %d replicas and the leader %q", info.Config.Name, info.Config.Replicas, info.Cluster.Leader)
		}
	}
	if count == 0 || streams.Err() != nil {
		t.Errorf("%d streams: %v", count, streams.Err())
	}
}

func TestRoundTripAppliesToEveryPeer(t *testing.T) {
	natstest.Scenario(t)
	const roundTrip = 50 * time.Millisecond
	for _, name := range []string{peerMessages, peerJetStream, peerRiver, peerAsynq} {
		t.Run(name, func(t *testing.T) {
			_, q := startPeer(t, name, environment{servers: 1, roundTrip: roundTrip})
			for range 3 {
				start := time.Now()
				if err := q.send(t.Context(), newJob()); err != nil || time.Since(start) < roundTrip {
					t.Errorf("a send has returned %v after %v", err, time.Since(start))
				}
			}
		})
	}
}

func TestBesideSelectsPeers(t *testing.T) {
	got := run(t, &Suite{beside: peerJetStreamTuned}, caseBacklog)[caseBacklog]
	if !slices.Equal(got, []string{peerJetStreamTuned}) {
		t.Errorf("lines for %v", got)
	}
}

func TestInvalidFlagsAreRejected(t *testing.T) {
	for want, s := range map[string]*Suite{
		`unknown peer "rivers"`: {beside: "asynq,rivers"},
		"-rtt -1ms":             {roundTrip: -time.Millisecond},
		"use 1 or 3":            {servers: func() int { return 2 }},
	} {
		err := s.Run(t.Context(), bench.NewPrinter(io.Discard, true), bench.Options{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// TestTargetsJudge checks a result on each side of every target.
func TestTargetsJudge(t *testing.T) {
	for _, c := range []struct {
		name, peer string
		servers    int
		good, bad  float64
	}{
		{"jobs_backlog", "river tuned", 1, 70, 69},
		{"jobs_backlog", "river tuned", 3, 90, 89},
		{"jobs_backlog", "jobs with otel", 1, 125, 126},
		{"jobs_backlog", "jobs with otel", 3, 125, 126},
		{"jobs_batch", "river tuned", 1, 35, 34},
		{"jobs_batch", "river tuned", 3, 50, 49},
		{"backlog", "jetstream", 3, 80, 79},
		{"jobs_start_16", "river tuned", 3, 100, 99},
		{"jobs_tx_16", "river tuned", 3, 100, 99},
		{"jobs_memory", "a tenth of the jobs", 1, 150, 151},
		{"send_64", "jetstream", 3, 90, 89},
	} {
		if !slices.ContainsFunc(cases, func(j jobCase) bool {
			return j.name == c.name && slices.Contains(j.peers[1:], c.peer)
		}) {
			t.Errorf("no case %s beside %s", c.name, c.peer)
		}
		check := func(ours float64) error {
			r := bench.Result{Case: c.name, Servers: c.servers}.Of([]float64{ours}).Beside(c.peer, []float64{100})
			return bench.Check([]bench.Result{r}, (&Suite{}).Targets())
		}
		if good, bad := check(c.good), check(c.bad); good != nil || bad == nil {
			t.Errorf("%s beside %s: %v%% gives %v, and %v%% gives %v", c.name, c.peer, c.good, good, c.bad, bad)
		}
	}
}

func TestWithoutAServerItsPeersAreNamed(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	var said strings.Builder
	got := run(t, &Suite{Progress: &said}, caseSend1)[caseSend1]
	if !slices.Contains(got, "jetstream") || slices.Contains(got, "asynq") {
		t.Errorf("lines for %v without a program redis-server", got)
	}
	if want := "jobs: without asynq: there is no redis-server: apt-get install redis-server\n"; !strings.Contains(said.String(), want) {
		t.Errorf("said %q, want %q in it", said.String(), want)
	}
}

func TestProcessorTimeIsMeasured(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Log("only Linux is asked")
		return
	}
	before, _, err := used([]int{os.Getpid()})
	if err != nil {
		t.Fatal(err)
	}
	for begin := bench.ProcessorTime(); bench.ProcessorTime() < begin+50*time.Millisecond; { // works
	}
	after, memory, err := used([]int{os.Getpid()})
	if err != nil || after-before < 30*time.Millisecond || memory < 1<<20 {
		t.Errorf("%v of processor time and %d bytes, %v", after-before, memory, err)
	}
}

// startPeer starts the server of a peer and opens its queue. Both are closed when the test ends.
func startPeer(t *testing.T, name string, env environment) (*server, queue) {
	t.Helper()
	srv, err := startServer(t.Context(), peers[name].server, env)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.stop)
	q, err := peers[name].open(t.Context(), srv.endpoint())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(q.close)
	return srv, q
}
