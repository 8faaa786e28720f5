package queue

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

var updateRequests = flag.Bool("update", false, "rewrite the files in testdata/requests")

// requestScenario is a node in fake time, whose requests for one consumer are recorded.
type requestScenario struct {
	t      *testing.T
	node   *Queue
	sender *Queue
	sent   int
}

// send stores one message for each duration, which is how long its handler takes.
func (s *requestScenario) send(to msgstore.Target, kind string, takes ...time.Duration) {
	var batch []msgstore.Message
	for _, d := range takes {
		s.sent++
		batch = append(batch, msgstore.Message{To: to, Kind: kind, Header: Label(fmt.Sprint(s.sent, "/", int64(d)))})
	}

	if err := errors.Join(s.sender.SendBatch(s.t.Context(), batch)...); err != nil {
		s.t.Fatal(err)
	}
}

func (s *requestScenario) wait(d time.Duration) {
	time.Sleep(d) // The time is fake.
}

// unevenTimes returns n durations from least on. They differ, so that no two handlers finish at the same instant.
func unevenTimes(n int, least time.Duration) []time.Duration {
	times := make([]time.Duration, n)
	for i := range times {
		times[i] = least + least*time.Duration(i*i%97)/101 + time.Duration(i)*time.Microsecond
	}
	return times
}

func sleepAsIDSays(ctx context.Context, m *handler.Message) (handler.Answer, error) {
	_, text, _ := strings.Cut(m.ID, "/")
	nanos, err := strconv.ParseInt(text, 10, 64)
	natsio.Sleep(ctx, time.Duration(nanos))
	return handler.Answer{}, err
}

// requestLog records requests with the time at which they arrive.
type requestLog struct {
	began time.Time
	// hasJitter is set on a NATS cluster, where ordinary pull requests expire at random. The log then omits them, and
	// rounds its times.
	hasJitter bool

	mu    sync.Mutex
	lines []string
}

func (l *requestLog) add(m *nats.Msg) {
	at := time.Since(l.began)
	if l.hasJitter {
		at = at.Truncate(10 * time.Millisecond)
	}
	if l.hasJitter && isOrdinaryPull(m) {
		return
	}

	request := strings.TrimPrefix(m.Subject, "$JS.")
	if tokens := strings.Split(request, "."); tokens[0] == "ACK" {
		request = "ACK " + tokens[len(tokens)-4] // The stream sequence.
	}
	if tokens := strings.Split(request, "."); tokens[0] == "API" {
		request = strings.Join(tokens[1:3], ".")
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	line := fmt.Sprintf("%09.6f %s %s", at.Seconds(), request, m.Data)
	l.lines = append(l.lines, strings.TrimSpace(line)+"\n")
}

// String sorts the requests of one instant, because their order depends on the scheduler.
func (l *requestLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(slices.Sorted(slices.Values(l.lines)), "")
}

func isOrdinaryPull(m *nats.Msg) bool {
	var pull struct{ Expires time.Duration }
	return json.Unmarshal(m.Data, &pull) == nil && pull.Expires > 0 && pull.Expires <= pullExpiry
}

// TestRequestsOfANode pins what a node sends to NATS, and when. After an intended change, run it with -update.
func TestRequestsOfANode(t *testing.T) {
	const ms = time.Millisecond

	trickle := func(s *requestScenario) {
		for _, gap := range []time.Duration{2 * time.Second, 7 * time.Second, 15 * time.Second} {
			s.send(msgstore.Any, "k", 30*ms)
			s.wait(gap)
		}
	}
	backlog := func(s *requestScenario) {
		s.send(msgstore.Any, "k", unevenTimes(12, 2*time.Second)...)
		s.wait(20 * time.Second)
	}

	for name, tt := range map[string]struct {
		isReplicated, isPooled, isMailbox bool
		play                              func(*requestScenario)
	}{
		"idle":               {play: func(s *requestScenario) { s.wait(25 * time.Second) }},
		"idle-replicated":    {isReplicated: true, play: func(s *requestScenario) { s.wait(45 * time.Second) }},
		"trickle":            {play: trickle},
		"trickle-replicated": {isReplicated: true, play: trickle},
		"trickle-pooled":     {isPooled: true, play: trickle},
		"backlog":            {play: backlog},
		"prefetch": {play: func(s *requestScenario) {
			s.send(msgstore.Any, "k", unevenTimes(90, ms)...)
			s.wait(3 * time.Second)
		}},
		"overflow": {isMailbox: true, play: func(s *requestScenario) {
			s.send(msgstore.Node("a"), "k", unevenTimes(7, 2*time.Second)...)
			s.wait(5*time.Second + 7*ms)
			s.send(msgstore.Node("a"), "other", 30*ms)
			s.wait(10 * time.Second)
		}},
		"release": {play: func(s *requestScenario) {
			s.send(msgstore.Any, "k", 12*time.Second+ms)
			s.wait(time.Second + 7*ms)
			if err := s.sender.workConsumer("k").requestRelease(); err != nil {
				s.t.Fatal(err)
			}
			s.wait(15 * time.Second)
		}},
		"leave": {play: func(s *requestScenario) {
			s.send(msgstore.Any, "k", 30*ms, 4*time.Second+ms)
			s.wait(200 * ms)
			if err := s.node.Leave(s.t.Context()); err != nil {
				s.t.Fatal(err)
			}
			s.wait(time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Heavy(t)
			natstest.Bubble(t, func(t *testing.T) {
				server, err := testbed.Start(t.Context(), testbed.Config{})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(server.Close)
				s := &requestScenario{t: t, sender: startReplicated(t, server.Conn(), "sender", Config{})}

				kind := handler.Kind{Name: "k", Handle: sleepAsIDSays, Concurrency: 2}
				if tt.isPooled {
					kind.Pool = handler.NewPool(2)
				}
				kinds := map[string]*handler.Runner{"k": handler.New(kind)}
				c := s.sender.workConsumer("k")
				if tt.isMailbox {
					kinds["other"] = handler.New(handler.Kind{Name: "other", Handle: sleepAsIDSays})
					c = s.sender.mailboxConsumer("a")
				}

				log := &requestLog{began: time.Now(), hasJitter: tt.isReplicated}
				observer := server.Conn()
				for _, subject := range []string{
					"$JS.API.CONSUMER.MSG.NEXT." + c.stream + ".*", "$JS.API.CONSUMER.INFO." + c.stream + ".*",
					"$JS.API.STREAM.PURGE." + c.stream, "$JS.API.STREAM.MSG.DELETE." + c.stream, "$JS.ACK." + c.stream + ".>",
					c.touchSubject(), c.handoverSubject(), s.sender.stoppedSubject(),
				} {
					if _, err := observer.Subscribe(subject, log.add); err != nil {
						t.Fatal(err)
					}
				}
				if err := observer.Flush(); err != nil {
					t.Fatal(err)
				}

				link := server.NewLink("a")
				s.node = startNode(t, natstest.Dial(t, "", nats.InProcessServer(link)), "a", Config{Kinds: kinds}, tt.isReplicated)
				time.Sleep(123 * ms) // No message arrives at the instant of a tick.

				// Without latency, a request would race with one that has to wait for a reply first.
				link.SetLatency(func() time.Duration { return 13 * time.Microsecond })
				tt.play(s)
				compareRequests(t, filepath.Join("testdata", "requests", name+".txt"), log.String())
			})
		})
	}
}

func compareRequests(t *testing.T, path, got string) {
	t.Helper()
	if *updateRequests {
		if err := os.WriteFile(path, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	gotLines := strings.Split(got, "\n")
	for i, line := range strings.Split(string(want), "\n") { // The last line of both is empty.
		if gotLines[i] != line {
			t.Fatalf("request %d is %q, want %q as in %s", i+1, gotLines[i], line, path)
		}
	}
}
