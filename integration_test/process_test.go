package integration_test

import (
	"context"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// nodeSpec says what a node process is.
type nodeSpec struct {
	URL, Cluster, ID string
	Metadata         map[string]string
	Kinds            []string
}

// said is one line that a node process prints.
type said struct {
	Event   string // joined, begun, done, left
	Kind    string
	Text    string
	Attempt int
}

// The messages of the scenarios. What handlers do with them is in handlers.
type (
	note struct{ Text string } // noted
	slow struct {
		Text string
		MS   int
	} // takes MS
	poison struct{ Harmless bool }     // kills its process, or runs for a while
	echo   struct{ Text string }       // answered
	echoed struct{ Node, Text string } //
	hang   struct{}                    // a call that ends only with its ctx
	refuse struct {
		Code int
		Text string
	} // a call that fails
)

func (note) Kind() string     { return "test.note" }
func (slow) Kind() string     { return "test.slow" }
func (poison) Kind() string   { return "test.poison" }
func (echo) Kind() string     { return "test.echo" }
func (hang) Kind() string     { return "test.hang" }
func (refuse) Kind() string   { return "test.refuse" }
func (echo) Returns(echoed)   {}
func (hang) Returns(echoed)   {}
func (refuse) Returns(echoed) {}

// handlers registers what a node process can do.
var handlers = map[string]func(n *cluster.Node, say func(said)){
	note{}.Kind(): func(n *cluster.Node, say func(said)) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
			say(said{Event: "done", Kind: "test.note", Text: m.Body.Text, Attempt: m.Attempt})
			return nil
		})
	},
	slow{}.Kind(): func(n *cluster.Node, say func(said)) {
		cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[slow]) error {
			say(said{Event: "begun", Kind: "test.slow", Text: m.Body.Text, Attempt: m.Attempt})
			select {
			case <-time.After(time.Duration(m.Body.MS) * time.Millisecond):
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			say(said{Event: "done", Kind: "test.slow", Text: m.Body.Text, Attempt: m.Attempt})
			return nil
		})
	},
	poison{}.Kind(): func(n *cluster.Node, say func(said)) {
		cluster.Handle(n, func(_ context.Context, m *cluster.Msg[poison]) error {
			if !m.Body.Harmless {
				say(said{Event: "begun", Kind: "test.poison", Attempt: m.Attempt})
			}
			time.Sleep(20 * time.Millisecond) // This stands in for work.
			if m.Body.Harmless {
				return nil
			}
			p, _ := os.FindProcess(os.Getpid())
			_ = p.Kill()
			select {}
		})
	},
	echo{}.Kind(): func(n *cluster.Node, say func(said)) {
		cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[echo]) (echoed, error) {
			say(said{Event: "done", Kind: "test.echo", Text: m.Body.Text, Attempt: m.Attempt})
			return echoed{n.ID(), m.Body.Text}, nil
		})
	},
	hang{}.Kind(): func(n *cluster.Node, say func(said)) {
		cluster.HandleCall(n, func(ctx context.Context, m *cluster.Msg[hang]) (echoed, error) {
			say(said{Event: "begun", Kind: "test.hang", Attempt: m.Attempt})
			<-ctx.Done()
			return echoed{}, context.Cause(ctx)
		})
	},
	step{}.Kind(): handleSteps,
	ask{}.Kind():  answerAsks,
	leads:         sayThatItLeads,
	acts:          leadMany,
}

// runNode is the program of a node process. It joins, and leaves at SIGTERM or at the end of its input.
func runNode(s nodeSpec) error {
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	go func() {
		natstest.AwaitEndOfInput()
		stop()
	}()
	say := func(line said) { natstest.Report(line) }
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	nc, err := cluster.Dial(ctx, s.URL)
	if err != nil {
		return err
	}
	defer nc.Close()
	n, err := cluster.New(nc, cluster.Config{Cluster: s.Cluster, Node: s.ID, Metadata: s.Metadata})
	if err != nil {
		return err
	}
	defer n.Close()
	for _, kind := range s.Kinds {
		handlers[kind](n, say)
	}
	if err := n.Join(ctx); err != nil {
		return err
	}
	say(said{Event: "joined"})
	<-running.Done()
	if err := n.Leave(context.Background()); err != nil {
		return err
	}
	say(said{Event: "left"})
	return nil
}

// process is a node process.
type process struct {
	*natstest.Child
	id    string
	lines chan said // everything that it says; closed when it has exited
}

// spawn starts a node process and waits until it has joined.
func (w *world) spawn(t *testing.T, id string, kinds ...string) *process {
	t.Helper()
	p := w.spawnNoWait(t, nodeSpec{ID: id, Kinds: kinds})
	for {
		switch line := p.next(t); line.Event {
		case "joined":
			return p
		case "ended":
			t.Fatalf("%s: %+v", id, line)
		default: // a handler may run before Join returns
			p.lines <- line
		}
	}
}

func (w *world) spawnNoWait(t *testing.T, s nodeSpec) *process {
	t.Helper()
	if s.URL == "" {
		s.URL = w.url
	}
	s.Cluster = w.cluster
	p := &process{id: s.ID, lines: make(chan said, 10_000)}
	p.Child = natstest.SpawnJSON(t, natstest.Role(s), func(line said) { p.lines <- line })
	go func() {
		<-p.Done()
		close(p.lines)
	}()
	return p
}

// next returns the next line that the process says.
func (p *process) next(t *testing.T) said {
	t.Helper()
	select {
	case line, ok := <-p.lines:
		if !ok {
			return said{Event: "ended"}
		}
		return line
	case <-bounded(t).Done():
		t.Fatalf("%s says nothing", p.id)
		panic("unreachable")
	}
}

// leave makes the node leave, and waits until the process has exited.
func (p *process) leave(t *testing.T) {
	t.Helper()
	if runtime.GOOS == "windows" {
		p.CloseInput()
	} else {
		p.Terminate()
	}
	if err := p.Wait(); err != nil {
		t.Fatalf("%s: %v", p.id, err)
	}
}

// hang pauses the process. Windows cannot do that, so a crash takes its place.
func (p *process) hang() {
	if runtime.GOOS == "windows" {
		p.Kill()
	} else {
		p.Pause()
	}
}
