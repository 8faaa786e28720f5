package provision

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

// some returns streams of one cluster: a small one and four that name no size.
func some(prefix string) (all []jetstream.StreamConfig) {
	for _, name := range []string{"A", "B", "C", "D", "E"} {
		all = append(all, jetstream.StreamConfig{Name: prefix + name, Subjects: []string{prefix + name + ".>"}})
	}
	all[0].MaxBytes = 32 << 20
	return all
}

func info(t *testing.T, nc *nats.Conn, name string) *jetstream.StreamInfo {
	t.Helper()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	s, err := js.Stream(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return s.CachedInfo()
}

func TestEnsureCreatesWhatIsMissing(t *testing.T) {
	nc := natstest.Memory(t).Dial(t)
	want := some("X")
	if err := Ensure(t.Context(), nc, Options{}, want[:2]...); err != nil {
		t.Fatal(err)
	}
	created := info(t, nc, "XB")
	if c := created.Config; c.Replicas != 1 || c.Storage != jetstream.MemoryStorage || c.FirstSeq < 1e15 {
		t.Errorf("created as %+v", c)
	}
	for range 2 {
		if err := Ensure(t.Context(), nc, Options{}, want...); err != nil {
			t.Fatal(err)
		}
	}
	if again := info(t, nc, "XB"); !again.Created.Equal(created.Created) {
		t.Error("an existing stream was created again")
	}
}

func TestEnsureByManyNodesAtOnce(t *testing.T) {
	mem := natstest.Memory(t)
	var wg sync.WaitGroup
	for range 16 {
		nc := mem.Dial(t)
		wg.Go(func() {
			if err := Ensure(t.Context(), nc, Options{}, some("X")...); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// A server of a cluster can know that a name is taken before it knows the stream.
func TestEnsureByManyNodesAtOnceInACluster(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	c := natstest.StartCluster(t, 3)
	var nodes []*nats.Conn
	for i := range 12 {
		nodes = append(nodes, natstest.Dial(t, c.Servers[i%3].URL()))
	}
	for round := range 2 {
		var wg sync.WaitGroup
		for _, nc := range nodes {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := Ensure(ctx, nc, Options{}, some(fmt.Sprint("X", round))...); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	}
	if got := info(t, nodes[0], "X0A").Config.Replicas; got != 3 {
		t.Errorf("%d replicas", got)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*warnInterval)
	defer cancel()
	var log strings.Builder
	err := Ensure(ctx, nodes[0], Options{Replicas: 5, Log: slog.New(slog.NewTextHandler(&log, nil))}, some("FIVE")...)
	if err == nil || !strings.Contains(err.Error(), "set Config.Replicas") {
		t.Errorf("five replicas on three servers: %v", err)
	}
	if !strings.Contains(log.String(), "set Config.Replicas") { // a caller without a deadline would not know why it waits
		t.Errorf("the log says %q", log.String())
	}
}

func TestEnsureNeverChangesAStream(t *testing.T) {
	nc := natstest.Memory(t).Dial(t)
	if err := Ensure(t.Context(), nc, Options{}, some("X")...); err != nil {
		t.Fatal(err)
	}
	want := some("X")
	want[3].AllowMsgSchedules = true
	if err := Ensure(t.Context(), nc, Options{}, want...); !errors.Is(err, natsio.ErrDiffers) {
		t.Errorf("got %v", err)
	}
	if info(t, nc, "XD").Config.AllowMsgSchedules {
		t.Error("the stream was changed")
	}
}

func TestEnsureWithNoProvision(t *testing.T) {
	nc := natstest.Memory(t).Dial(t)
	want := some("X")
	if err := Ensure(t.Context(), nc, Options{}, want[:1]...); err != nil {
		t.Fatal(err)
	}
	if err := Ensure(t.Context(), nc, Options{NoProvision: true}, want[:1]...); err != nil {
		t.Error(err)
	}
	err := Ensure(t.Context(), nc, Options{NoProvision: true}, want...)
	if !errors.Is(err, natsio.ErrMissing) || !strings.Contains(err.Error(), "XB") {
		t.Errorf("got %v", err)
	}
}

// Each error names a field of Config or a command.
var help = regexp.MustCompile(`Config\.[A-Z]|nats (stream|account) |nats-server -js|jetstream: enabled`)

func TestEnsureInLimitedAccounts(t *testing.T) {
	t.Parallel()
	limits := []struct {
		text  string
		works bool
		least int64 // bytes of the smallest stream that names no size
	}{
		{"max_file: 10G, max_bytes_required: true", true, 1 << 30},
		{"max_file: 10G, disk_max_stream_bytes: 100M", true, 100 << 20},
		{"max_file: 10G, max_consumers: 1000", true, 1 << 30},
		{"max_file: 600M", true, 48 << 20}, // The plan leaves space for other streams.
		{"max_file: 0, max_mem: 600M", true, 48 << 20},
		{"max_file: 2M", false, 0},
		{"max_file: 10G, max_streams: 3", false, 0},
	}
	accounts := []string{"SYS { users: [{user: sys, password: p}] }", "PLAIN { users: [{user: plain, password: p}] }"}
	for i, l := range limits {
		accounts = append(accounts, fmt.Sprintf("A%d { jetstream { %s }, users: [{user: u%d, password: p}] }", i, l.text, i))
	}
	s := natstest.Start(t, natstest.ConfigText("system_account: SYS\naccounts {\n"+strings.Join(accounts, "\n")+"\n}"))
	for i, l := range limits {
		nc := natstest.Dial(t, s.URL(), nats.UserInfo(fmt.Sprint("u", i), "p"))
		err := Ensure(t.Context(), nc, Options{}, some("X")...)
		switch {
		case !l.works && (err == nil || !help.MatchString(err.Error())):
			t.Errorf("%s: %v", l.text, err)
		case l.works && err != nil:
			t.Errorf("%s: %v", l.text, err)
		case l.works:
			if err := Ensure(t.Context(), nc, Options{}, jetstream.StreamConfig{Name: "later", Subjects: []string{"later"}}); err != nil {
				t.Errorf("%s: the next stream: %v", l.text, err)
			}
			for _, name := range []string{"XB", "XC", "XD", "XE"} {
				if got := info(t, nc, name).Config.MaxBytes; got < l.least*9/10 {
					t.Errorf("%s: %s has %d bytes", l.text, name, got)
				}
			}
		}
	}
	err := Ensure(t.Context(), natstest.Dial(t, s.URL(), nats.UserInfo("plain", "p")), Options{}, some("X")...)
	if !errors.Is(err, natsio.ErrNoJetStream) || !help.MatchString(err.Error()) {
		t.Errorf("without JetStream: %v", err)
	}
}

// A server does not tell how much room it has. No stream takes it from the others.
func TestEnsureOnSmallServers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		url   string
		least int64
	}{
		"one server":                       {natstest.Start(t, natstest.ConfigText("jetstream { max_file: 1GB }")).URL(), smallBytes},
		"the first streams could take all": {natstest.Start(t, natstest.ConfigText("jetstream { max_file: 3GB }")).URL(), smallBytes},
		"three servers":                    {natstest.StartCluster(t, 3, natstest.ConfigText("jetstream { max_file: 100MB }")).URL(), minStreamBytes},
	} {
		t.Run(name, func(t *testing.T) {
			nc := natstest.Dial(t, c.url)
			if err := Ensure(t.Context(), nc, Options{}, some("X")...); err != nil {
				t.Fatal(err)
			}
			if err := Ensure(t.Context(), nc, Options{}, jetstream.StreamConfig{Name: "later", Subjects: []string{"later"}}); err != nil {
				t.Errorf("the next stream: %v", err)
			}
			for _, name := range []string{"XB", "XC", "XD", "XE"} {
				if got := info(t, nc, name).Config.MaxBytes; got < c.least {
					t.Errorf("%s has %d bytes", name, got)
				}
			}
		})
	}
}

func TestEnsureNamesTheMissingPermission(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t, natstest.ConfigText(`
accounts { a { jetstream: enabled, users: [
  {user: reader, password: p, permissions: {publish: ["$JS.API.STREAM.INFO.>"]}}
  {user: blind, password: p, permissions: {publish: ["x"]}}
  {user: creator, password: p, permissions: {publish: ["$JS.API.STREAM.*.>"]}}
] } }`))
	for user, subject := range map[string]string{"reader": "$JS.API.STREAM.CREATE.XA", "blind": "$JS.API.STREAM.INFO.XA"} {
		nc := natstest.Dial(t, server.URL(), nats.UserInfo(user, "p"))
		for range 2 { // the second time the connection has an error already
			if err := Ensure(t.Context(), nc, Options{}, some("X")...); !errors.Is(err, natsio.ErrDenied) || !strings.Contains(err.Error(), subject) {
				t.Fatalf("%s: got %v, want a denial of %s", user, err, subject)
			}
		}
	}
	nc := natstest.Dial(t, server.URL(), nats.UserInfo("creator", "p"))
	if err := Ensure(t.Context(), nc, Options{}, some("X")...); err != nil {
		t.Errorf("a user who may not ask for the limits of the account: %v", err)
	}
}

func TestEnsureEndsWithItsContext(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	nc := natstest.Dial(t, server.URL())
	server.Kill()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	begin := time.Now()
	if err := Ensure(ctx, nc, Options{}, some("X")...); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	if took := time.Since(begin); took > 5*time.Second {
		t.Errorf("returned after %v", took)
	}
}

// A cluster loses requests while it elects a leader. Ensure does not create a stream in the wrong
// storage because it missed an answer.
func TestEnsureRepeatsLostRequests(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		plain, err := server.NewServer(&server.Options{DontListen: true, NoLog: true, NoSigs: true})
		if err != nil {
			t.Fatal(err)
		}
		plain.Start()
		defer plain.WaitForShutdown()
		defer plain.Shutdown()
		api := natstest.Dial(t, "", nats.InProcessServer(plain))
		created := make(chan jetstream.StreamConfig, 1)
		answers := map[string]func(m *nats.Msg) any{
			"$JS.API.STREAM.INFO.S": func(*nats.Msg) any {
				return map[string]any{"error": jetstream.APIError{Code: 404, ErrorCode: jetstream.JSErrCodeStreamNotFound}}
			},
			"$JS.API.INFO": func(*nats.Msg) any {
				return jetstream.AccountInfo{Limits: jetstream.AccountLimits{MaxMemory: -1}}
			},
			"$JS.API.STREAM.CREATE.S": func(m *nats.Msg) any {
				var c jetstream.StreamConfig
				if err := json.Unmarshal(m.Data, &c); err != nil {
					t.Error(err)
				}
				created <- c
				return jetstream.StreamInfo{Config: c}
			},
		}
		for subject, answer := range answers {
			var asked atomic.Int64
			if _, err := api.Subscribe(subject, func(m *nats.Msg) {
				if asked.Add(1) == 1 {
					return // lost
				}
				data, err := json.Marshal(answer(m))
				if err == nil {
					err = m.Respond(data)
				}
				if err != nil {
					t.Error(err)
				}
			}); err != nil {
				t.Fatal(err)
			}
		}
		flush, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := api.FlushWithContext(flush); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		if err := Ensure(t.Context(), natstest.Dial(t, "", nats.InProcessServer(plain)), Options{}, jetstream.StreamConfig{Name: "S"}); err != nil {
			t.Fatal(err)
		}
		if c := <-created; c.Storage != jetstream.MemoryStorage {
			t.Errorf("created in %v", c.Storage)
		}
		if took, most := time.Since(begin), 7*firstTimeout+8*firstBackoff+2*serverCountWait; took > most {
			t.Errorf("took %v, more than %v", took, most)
		}
	})
}

// A single server that connects to others as a leaf node tells its clients the name of a cluster.
func TestEnsureOnALeafNode(t *testing.T) {
	s := natstest.Start(t, natstest.ConfigText(`leafnodes { remotes: [{url: "nats-leaf://127.0.0.1:1"}] }`))
	nc := natstest.Dial(t, s.URL())
	if nc.ConnectedClusterName() == "" {
		t.Fatal("it tells none")
	}
	if err := Ensure(t.Context(), nc, Options{}, some("X")...); err != nil {
		t.Fatal(err)
	}
	if got := info(t, nc, "XA").Config.Replicas; got != 1 {
		t.Errorf("%d replicas", got)
	}
}
