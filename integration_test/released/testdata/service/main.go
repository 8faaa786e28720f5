// Service is a node that the tests build against each release and against the working tree. This file therefore uses
// only the API of the first release, and the build tag of each other file names the release that it needs. The program
// runs the commands on its standard input, one per line, and prints events as JSON lines.
//
//	service SPEC         runs a node
//	service permissions  prints the NATS permissions of a node
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

// spec is the argument of the program, as JSON.
type spec struct {
	ID          string
	URL         string // of NATS, or
	Dir         string // of the server in this process
	Addr, Route string // where it listens for clients and for other servers
	Peers       []string
	Token       string
	OldToken    string
	Hold        bool // handlers block or fail, so that their messages stay stored
	API         int  // the number of the latest release whose features the node uses
}

// event is a line of the output.
type event struct {
	What string // joined, begun, done, did or failed
	Kind string
	Text string
	At   time.Time
}

type (
	job    struct{ Text string } // for one node
	line   struct{ Text string } // with a key
	news   struct{ Text string } // for all
	fails  struct{ Text string } // is tried again
	broken struct{ Text string } // is a dead letter
	tick   struct{ Text string } // of a schedule
	ask    struct{ Code int }
	answer struct{ Node string }
)

func (job) Kind() string    { return "job" }
func (line) Kind() string   { return "line" }
func (news) Kind() string   { return "news" }
func (fails) Kind() string  { return "fails" }
func (broken) Kind() string { return "broken" }
func (tick) Kind() string   { return "tick" }
func (ask) Kind() string    { return "ask" }
func (ask) Returns(answer)  {}

type service struct {
	spec spec
	*cluster.Node
	commands map[string][]command
	mu       sync.Mutex
	out      *json.Encoder
}

type command func(ctx context.Context, argument string) error

// on adds f to what a command does.
func (s *service) on(name string, f command) { s.commands[name] = append(s.commands[name], f) }

// The other files set these variables.
var (
	features         = map[int][]func(context.Context, *service) error{} // add handlers and commands, by release
	printPermissions func() error
	options          []func(*cluster.Config)
	serverOptions    []func(*embedded.Config, spec)
)

func main() {
	log.SetFlags(0)
	if os.Args[1] == "permissions" {
		if err := printPermissions(); err != nil {
			log.Fatal(err)
		}
		return
	}
	s := &service{out: json.NewEncoder(os.Stdout)}
	if err := json.Unmarshal([]byte(os.Args[1]), &s.spec); err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	if err := s.run(ctx); err != nil {
		log.Panic(s.spec.ID, ": ", err)
	}
}

func (s *service) say(what, kind, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.out.Encode(event{what, kind, text, time.Now()})
}

func (s *service) run(ctx context.Context) error {
	cfg := embedded.Config{Dir: s.spec.Dir, Name: s.spec.ID, Addr: s.spec.Addr}
	if len(s.spec.Peers) > 0 {
		cfg.Cluster = embedded.Cluster{Name: "released", Addr: s.spec.Route, Peers: s.spec.Peers}
	}
	for _, apply := range serverOptions {
		apply(&cfg, s.spec)
	}
	srv, err := embedded.DialOrStart(ctx, s.spec.URL, cfg)
	if err != nil {
		return err
	}
	defer srv.Close()
	nodeConfig := cluster.Config{Cluster: "shop", Node: s.spec.ID, Metadata: map[string]string{"name": s.spec.ID}}
	for _, apply := range options {
		apply(&nodeConfig)
	}
	s.Node, err = cluster.New(srv.Conn(), nodeConfig)
	if err != nil {
		return err
	}
	defer s.Close()
	handle(s, func(m job) string { return m.Text })
	handle(s, func(m line) string { return m.Text })
	handle(s, func(m news) string { return m.Text })
	handle(s, func(m fails) string { return m.Text })
	handle(s, func(m broken) string { return m.Text })
	handle(s, func(m tick) string { return m.Text })
	cluster.HandleCall(s.Node, func(_ context.Context, m *cluster.Msg[ask]) (answer, error) {
		if m.Body.Code != 0 {
			return answer{}, &cluster.HandlerError{Code: m.Body.Code, Message: "no"}
		}
		return answer{s.ID()}, nil
	})
	s.commands = map[string][]command{
		"store": {s.store}, "open": {s.open}, "verbs": {s.verbs}, "repeat": {s.repeat}, "pause": {s.pause}, "alone": {s.alone},
	}
	for release := range s.spec.API + 1 {
		for _, add := range features[release] {
			if err := add(ctx, s); err != nil {
				return err
			}
		}
	}
	if err := s.Join(ctx); err != nil {
		return err
	}
	s.say("joined", "", "")
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		what, of, _ := strings.Cut(in.Text(), " ")
		if err := s.execute(ctx, what, of); err != nil {
			s.say("failed", what, err.Error())
		} else {
			s.say("did", what, of)
		}
	}
	return s.Leave(ctx)
}

func (s *service) execute(ctx context.Context, name, argument string) error {
	if len(s.commands[name]) == 0 {
		return errors.New("no such command")
	}
	for _, f := range s.commands[name] {
		if err := f(ctx, argument); err != nil {
			return err
		}
	}
	return nil
}

// handle registers a handler that says what it does.
func handle[T cluster.Message](s *service, text func(T) string) {
	cluster.Handle(s.Node, func(ctx context.Context, m *cluster.Msg[T]) error {
		kind, text := m.Body.Kind(), text(m.Body)
		s.say("begun", kind, text)
		switch {
		case !s.spec.Hold, text == "early":
		case kind == "fails":
			return errors.New("not yet")
		case kind == "broken":
			return cluster.Permanent(errors.New("a reason with ümlaut"))
		default:
			<-ctx.Done()
			return ctx.Err()
		}
		s.say("done", kind, text)
		return nil
	})
}

// pausedSchedule is the schedule of transactions.go.
const pausedSchedule = "tenant:17"

// messages is how many messages store sends to each target.
const messages = 40

// store stores everything that can wait, also for the other nodes.
func (s *service) store(ctx context.Context, others string) error {
	var errs []error
	send := func(to cluster.Target, m cluster.Message, opts ...cluster.SendOption) {
		errs = append(errs, s.Send(ctx, to, m, opts...))
	}
	for _, id := range strings.Fields(others) {
		errs = append(errs, s.Wait(ctx, func(v cluster.View) bool { _, ok := v.Member(id); return ok }))
	}
	send(cluster.Any(), job{"early"})
	for i := range messages {
		send(cluster.Any(), job{fmt.Sprint("any ", i)}, cluster.ID(fmt.Sprint("any-", i)))
		send(cluster.Key(fmt.Sprint("k", i%5)), line{fmt.Sprint(i)})
		for _, id := range strings.Fields(others) {
			send(cluster.To(id), job{fmt.Sprint("to ", id, " ", i)})
		}
	}
	for i := range 5 {
		send(cluster.All(), news{fmt.Sprint(i)})
		send(cluster.Any(), fails{fmt.Sprint(i)})
		send(cluster.Any(), broken{fmt.Sprint(i)})
		send(cluster.Any(), job{fmt.Sprint("later ", i)}, cluster.After(10*time.Second))
	}
	send(cluster.Any(), job{"never"}, cluster.At(time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)), cluster.ID("far"))
	errs = append(errs, s.Schedule(ctx, "often", "@every 1s", tick{"tick"}), s.Schedule(ctx, "nightly", "0 0 3 * * *", tick{"night"}))
	for letters := 0; letters < 5 && errors.Join(errs...) == nil; {
		letters = 0
		for _, err := range s.DeadLetters().List(ctx, "broken") {
			errs = append(errs, err)
			letters++
		}
	}
	locked := make(chan uint64)
	go s.Lock(ctx, "door", func(ctx context.Context, t cluster.Term) error {
		locked <- t.Fence()
		<-ctx.Done()
		return nil
	})
	s.say("locked", "", fmt.Sprint(<-locked))
	return errors.Join(errs...)
}

// open looks after what a node cannot do by itself: it replays, cancels and ends what store has left.
func (s *service) open(ctx context.Context, _ string) error {
	var errs []error
	for letter, err := range s.DeadLetters().List(ctx, "broken") {
		if err == nil {
			err = s.DeadLetters().Replay(ctx, letter.Seq)
		}
		errs = append(errs, err)
	}
	schedules, err := s.Schedules(ctx)
	schedules = slices.DeleteFunc(schedules, func(s cluster.Schedule) bool { return s.Name == pausedSchedule })
	if len(schedules) != 2 {
		errs = append(errs, fmt.Errorf("schedules: %v", schedules))
	}
	errs = append(errs, err, s.Unschedule(ctx, "nightly"), s.Cancel(ctx, "far"))
	return errors.Join(append(errs, s.Lock(ctx, "door", func(_ context.Context, t cluster.Term) error {
		s.say("locked", "", fmt.Sprint(t.Fence()))
		return nil
	}))...)
}

// verbs sends and asks in every way, above all the peer.
func (s *service) verbs(ctx context.Context, peer string) error {
	to := cluster.To(peer)
	chosen := cluster.Any(cluster.Where("name = " + peer))
	err := errors.Join(
		s.Wait(ctx, func(v cluster.View) bool { m, ok := v.Member(peer); return ok && m.Metadata["name"] == peer }),
		s.Send(ctx, cluster.Any(), job{"once"}, cluster.ID("once")),
		s.Send(ctx, to, job{"to"}),
		s.Send(ctx, to, job{"at most once"}, cluster.AtMostOnce()),
		s.Send(ctx, to, job{"after"}, cluster.After(time.Second)),
		s.Send(ctx, to, job{"canceled"}, cluster.After(time.Hour), cluster.ID("later-"+s.ID())),
		s.Cancel(ctx, "later-"+s.ID()),
		s.Send(ctx, chosen, job{"chosen"}),
		s.SendBatch(ctx, chosen, []cluster.Message{job{"batch 1"}, job{"batch 2"}}),
		s.Send(ctx, cluster.Others(), news{"others"}),
		s.Send(ctx, cluster.Others(), news{"others at most once"}, cluster.AtMostOnce()),
		s.Send(ctx, cluster.Nodes(peer), news{"nodes"}),
		s.Broadcast(ctx, news{"all"}),
	)
	for i := range messages {
		err = errors.Join(err, s.Send(ctx, cluster.Key(fmt.Sprint("k", i%5)), line{fmt.Sprint(i)}))
	}
	if got, wrong := cluster.Call(ctx, s.Node, to, ask{}); wrong != nil || got.Node != peer {
		err = errors.Join(err, fmt.Errorf("call: %v, %w", got, wrong))
	}
	var refused *cluster.HandlerError
	if _, wrong := cluster.Call(ctx, s.Node, to, ask{404}); !errors.As(wrong, &refused) || refused.Code != 404 {
		err = errors.Join(err, fmt.Errorf("call that fails: %w", wrong))
	}
	answers := 0
	for _, wrong := range cluster.Gather(ctx, s.Node, cluster.All(), ask{}) {
		err = errors.Join(err, wrong)
		answers++
	}
	if answers != 2 {
		err = errors.Join(err, fmt.Errorf("gather: %d answers", answers))
	}
	return err
}

// repeat sends a message that the peer has sent with the same ID.
func (s *service) repeat(ctx context.Context, _ string) error {
	if err := s.Send(ctx, cluster.Any(), job{"once"}, cluster.ID("once")); !errors.Is(err, cluster.ErrDuplicate) {
		return fmt.Errorf("the same ID again: %w", err)
	}
	return nil
}

func (s *service) pause(context.Context, string) error { return s.Pause("ask") }

// alone calls any node while the other one has paused the kind.
func (s *service) alone(ctx context.Context, _ string) error {
	for range messages {
		if got, err := cluster.Call(ctx, s.Node, cluster.Any(), ask{}); err != nil || got.Node != s.ID() {
			return fmt.Errorf("call while the other node pauses: %v, %w", got, err)
		}
	}
	return nil
}

// All fields that the released version has.
var _ = cluster.KindStats{
	Kind: "job", Received: 1, Calls: 1, Failed: 1, Retried: 1, Dead: 1, InFlight: 1,
	Total: time.Second, Mean: time.Second, LastError: "no", Paused: true,
}
