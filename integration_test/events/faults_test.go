//go:build long

package events_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

var (
	duration = flag.Duration("for", 5*time.Second, "how long faults are injected")
	servers  = flag.Int("servers", 1, "the number of NATS servers, 1 or 3")
	release  = flag.String("release", "", "a release from which two more nodes are built")
)

// groupCount is the number of groups: two kinds on two nodes, the same on one node, a foreign stream, and a wildcard
// that joins late.
const groupCount = 4

func prepareFaults() {
	natstest.AsProgram(func() { runService(os.Args[1], os.Args[2], os.Args[3]) })
	natstest.Long(map[string]string{"for": "30s", "servers": "3", "release": releasetest.Previous})
}

// runService runs a node of the group that its ID starts with. It appends a line to the journal for each event that it
// handles, and fails one run in a hundred.
func runService(id, url, journal string) {
	ctx := context.Background()
	out, openErr := os.OpenFile(journal, os.O_APPEND|os.O_WRONLY, 0)
	nc, dialErr := cluster.Dial(ctx, url)
	warnings := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	n, err := cluster.New(nc, cluster.Config{Cluster: "test", Node: id, Log: warnings})
	if err := errors.Join(openErr, dialErr, err); err != nil {
		log.Fatal(err)
	}
	group, _, _ := strings.Cut(id, "-")
	record := func(c change, seq, fence uint64) error {
		if rand.IntN(100) == 0 {
			return errors.New("the database is busy")
		}
		_, err := fmt.Fprintln(out, group, c.Key, c.N, seq, fence)
		return err
	}
	retry := cluster.RetryPolicy{Retries: cluster.Forever, Min: 20 * time.Millisecond}
	opts := []cluster.HandleOption{cluster.FromBeginning(), cluster.Retry(retry)}
	switch group {
	case "audit":
		n.SubscribeRaw(group, "order.>", func(_ context.Context, m *cluster.Msg[cluster.Raw]) error {
			var c change
			if err := json.Unmarshal(m.Body.Data, &c); err != nil {
				return err
			}
			return record(c, m.Seq, m.Fence)
		}, opts...)
	case "legacy":
		from := cluster.Source{Stream: "ORDERS", OrderingKey: func(m *nats.Msg) string { return m.Header.Get("Key") }}
		cluster.SubscribeStream(n, group, from, func(_ context.Context, m *cluster.Msg[change]) error {
			return record(m.Body, m.Seq, m.Fence)
		}, opts...)
	default:
		cluster.Subscribe(n, group, func(_ context.Context, m *cluster.Msg[placed]) error {
			return record(change(m.Body), m.Seq, m.Fence)
		}, opts...)
		cluster.Subscribe(n, group, func(_ context.Context, m *cluster.Msg[paid]) error {
			return record(change(m.Body), m.Seq, m.Fence)
		}, opts...)
	}
	for n.Join(ctx) != nil {
		time.Sleep(100 * time.Millisecond) // NATS may be down.
	}
	<-n.Done()
	log.Fatal(n.Err())
}

// process is a node that can be killed, paused and restarted.
type process struct {
	command func() *exec.Cmd
	cmd     *exec.Cmd
}

func startProcess(t *testing.T, command func() *exec.Cmd) *process {
	p := &process{command: command}
	p.start(t)
	t.Cleanup(p.kill)
	return p
}

func (p *process) start(t *testing.T) {
	p.cmd = p.command()
	p.cmd.Stderr = t.Output()
	check(t, p.cmd.Start())
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// startReleasedNodes starts two nodes of the release that -release names, if any.
func startReleasedNodes(t *testing.T, url string) (nodes []*process) {
	if *release == "" {
		return nil
	}
	program, err := releasetest.BuildProgram(t.TempDir(), *release, "", "testdata/released")
	check(t, err)
	for _, id := range []string{"old-1", "old-2"} {
		nodes = append(nodes, startProcess(t, func() *exec.Cmd {
			cmd := exec.CommandContext(context.WithoutCancel(t.Context()), program, id, url)
			natstest.EndWithTest(cmd)
			return cmd
		}))
	}
	return nodes
}

// publishUntil publishes numbered events, both to the cluster and to the foreign stream, and returns their number. Each
// is repeated until it is stored. name selects an ordering key, a delay or neither.
func publishUntil(ctx context.Context, shop *cluster.Node, name string, end time.Time) (sent int) {
	js, _ := jetstream.New(shop.Conn())
	for time.Now().Before(end) {
		sent++
		c, id := change{Key: name, N: sent}, fmt.Sprint(name, "-", sent)
		data, _ := json.Marshal(c)
		foreign := &nats.Msg{Subject: "orders." + name, Data: data, Header: nats.Header{}}
		event, opts := []cluster.Message{placed(c), paid(c)}[c.N%2], []cluster.SendOption{cluster.Unique(id)}
		if strings.HasPrefix(name, "key") {
			opts, foreign.Header["Key"] = append(opts, cluster.OrderingKey(name)), []string{name}
		} else if name == "later" {
			opts = append(opts, cluster.After(100*time.Millisecond))
		}
		for shop.Publish(ctx, event, opts...) != nil && ctx.Err() == nil {
			time.Sleep(50 * time.Millisecond) // NATS may be down.
		}
		for ctx.Err() == nil {
			if _, err := js.PublishMsg(ctx, foreign, jetstream.WithMsgID(id)); err == nil {
				break
			}
			time.Sleep(50 * time.Millisecond) // NATS may be down.
		}
		time.Sleep(40 * time.Millisecond) // This sets the rate.
	}
	return sent
}

// TestFaults kills and pauses nodes and servers at random. It judges only by what was published and what was handled.
func TestFaults(t *testing.T) {
	synced, journal := natstest.ConfigText("jetstream { max_file_store: 1TB, sync_interval: always }"), filepath.Join(t.TempDir(), "journal")
	var ns *natstest.Cluster
	if *servers == 1 {
		ns = &natstest.Cluster{Servers: []*natstest.Server{natstest.Start(t, synced)}}
	} else {
		ns = natstest.StartCluster(t, *servers, synced)
	}
	check(t, os.WriteFile(journal, nil, 0o600))
	shop, err := cluster.New(natstest.Dial(t, ns.URL()), cluster.Config{Cluster: "test"})
	check(t, err)
	defer shop.Close()
	check(t, shop.Observe(t.Context()))
	check(t, shop.Provision(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, Duplicates: time.Hour}))

	nodes := startReleasedNodes(t, ns.URL())
	startServices := func(ids ...string) {
		for _, id := range ids {
			nodes = append(nodes, startProcess(t, func() *exec.Cmd {
				return natstest.Command(context.WithoutCancel(t.Context()), id, ns.URL(), journal)
			}))
		}
	}
	startServices("billing-1", "billing-2", "mail-1", "legacy-1", "legacy-2")
	publishers := strings.Fields("key0 key1 key2 key3 key4 key5 key6 key7 free0 free1 later")
	sent, end := make([]int, len(publishers)), time.Now().Add(*duration)
	var publishing sync.WaitGroup
	for i, name := range publishers {
		publishing.Go(func() { sent[i] = publishUntil(t.Context(), shop, name, end) })
	}
	random, faults := rand.New(rand.NewPCG(natstest.Seed(), 0)), map[string]int{}
	startLateGroup := sync.OnceFunc(func() { startServices("audit-1") })
	for time.Now().Before(end) {
		if time.Until(end) < *duration/2 {
			startLateGroup()
		}
		faults[injectFault(t, random, nodes, ns)]++
	}
	startLateGroup()
	publishing.Wait()

	events, v := 0, verdict{}
	for _, n := range sent {
		events += n
	}
	for limit := time.Now().Add(3 * time.Minute); v.Handled < groupCount*events && time.Now().Before(limit); v = judge(t, journal) {
		time.Sleep(500 * time.Millisecond) // The groups are catching up.
	}
	t.Logf("%d events for %d groups, %v: %+v; caught up %.0f s after the end", events, groupCount, faults, v, time.Since(end).Seconds())
	if v.Handled != groupCount*events || v.Overtook > 0 || v.StoredTwice > 0 {
		natstest.Violationf(t, "events were lost, handled out of order or stored twice: %+v", v)
	}
}

// injectFault causes a random fault, repairs it and returns its name.
func injectFault(t *testing.T, random *rand.Rand, nodes []*process, ns *natstest.Cluster) string {
	wait := func(most time.Duration) {
		time.Sleep(time.Duration(random.Int64N(int64(most)))) // Faults and the pauses between them last for a random time.
	}
	wait(time.Second)
	switch p, s, what := nodes[random.IntN(len(nodes))], ns.Servers[random.IntN(len(ns.Servers))], random.IntN(16); {
	case what < 9:
		p.kill()
		wait(time.Second)
		p.start(t)
		return "node killed"
	case what < 14:
		_ = natstest.Pause(p.cmd.Process)
		wait(6 * time.Second)
		_ = natstest.Resume(p.cmd.Process)
		return "node paused"
	case what < 15:
		s.Restart(t)
		return "server killed"
	default:
		s.Pause()
		wait(5 * time.Second)
		s.Resume()
		return "server paused"
	}
}

type verdict struct {
	Handled     int // distinct events, summed over the groups
	Repeated    int
	Overtook    int // events of a key that ran before their predecessor
	StoredTwice int // events of a key that were seen with two sequences
	Fenced      int // late runs of a paused node, which a fencing token would reject
}

// judge evaluates the journal.
func judge(t *testing.T, journal string) (v verdict) {
	text, err := os.ReadFile(journal)
	check(t, err)
	type event struct {
		group, publisher string
		n                int
	}
	seqs, fences := map[event]uint64{}, map[event]uint64{}
	for line := range strings.Lines(string(text)) {
		var e event
		var seq, fence uint64
		if _, err := fmt.Sscan(line, &e.group, &e.publisher, &e.n, &seq, &fence); err != nil || !strings.HasSuffix(line, "\n") {
			continue // The line is being written.
		}
		keyed, key := strings.HasPrefix(e.publisher, "key"), event{e.group, e.publisher, 0}
		if fence < fences[key] {
			v.Fenced++
		}
		fences[key] = max(fences[key], fence)
		if first, repeated := seqs[e]; repeated {
			if v.Repeated++; keyed && first != seq {
				v.StoredTwice++
			}
			continue
		}
		if _, inOrder := seqs[event{e.group, e.publisher, e.n - 1}]; keyed && e.n > 1 && !inOrder {
			v.Overtook++
		}
		seqs[e] = seq
		v.Handled++
	}
	return v
}
