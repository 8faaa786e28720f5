//go:build long

package loss_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// nodeSpec describes a node process.
type nodeSpec struct {
	ID, URL        string
	Life           int      // counts the processes with this ID
	Handlers       []string // keys of handlers
	Journals, Logs string   // directories

	// A node that handles messages also sends them.
	Seed  uint64
	Rate  float64 // per second
	Keyed bool
}

// report is a line from a node process to the test.
type report struct {
	Joined int64 `json:",omitempty"` // ns
	Sent   bool  `json:",omitempty"` // one more message
	Quiet  bool  `json:",omitempty"` // its last send has returned
}

var handlers = map[string]func(*cluster.Node, nodeSpec){
	"messages":  handleMessages,
	"jobs":      handleCheckouts,
	"workflows": handleWorkflows,
	"events":    handleEvents,
	"lanes":     handleLanes,
}

// record appends a line to a journal with a single write, so that it survives a kill and processes can share the file.
func (s nodeSpec) record(journal string, fields ...any) {
	file := openForAppend(filepath.Join(s.Journals, journal))
	_, err := fmt.Fprintln(file, fields...)
	if err := errors.Join(err, file.Close()); err != nil {
		panic(err)
	}
}

func openForAppend(name string) *os.File {
	file, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		panic(err)
	}
	return file
}

// runNode is the program of a node process. A line of input stops its sends, and the end of the input makes it leave.
func runNode(s nodeSpec) error {
	n, err := join(s)
	if err != nil {
		return err
	}
	natstest.Report(report{Joined: time.Now().UnixNano()})
	go recordMemberEvents(n, s)
	go recordViews(n, s)

	sending, stopSending := context.WithCancel(context.Background())
	snd := &sender{n: n, spec: s}
	defer snd.wg.Wait() // The sends return when the node closes, and record their outcomes.
	defer n.Close()
	defer stopSending()
	if slices.Contains(s.Handlers, "messages") {
		snd.wg.Go(func() { snd.run(sending) })
	}
	leave := make(chan struct{})
	go func() {
		defer close(leave)
		for range natstest.Input() {
			stopSending()
			snd.wg.Wait()
			natstest.Report(report{Quiet: true})
		}
	}()
	select {
	case <-n.Done():
		return fmt.Errorf("the node has stopped: %w", n.Err())
	case <-leave:
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	// Without NATS, Leave can only say that the others do not know it, or that handled messages may run again.
	if err := n.Leave(ctx); err != nil && (ctx.Err() != nil || !withoutNATS(err)) {
		return err
	}
	return nil
}

// withoutNATS returns whether no server has answered, or one whose cluster has no leader.
func withoutNATS(err error) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && api.Code == 503 || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrDisconnected)
}

// join returns a node that has joined. NATS may be unavailable for a while.
func join(s nodeSpec) (*cluster.Node, error) {
	ctx, cancel := context.WithTimeout(context.Background(), formed)
	defer cancel()
	out, level := os.Stderr, slog.LevelWarn
	if s.Logs != "" {
		out, level = openForAppend(filepath.Join(s.Logs, s.ID+".log")), slog.LevelDebug
	}
	log := slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level})).With("pid", os.Getpid())
	nc, err := cluster.Dial(ctx, s.URL)
	if err != nil {
		return nil, err
	}
	metadata := map[string]string{"zone": zones[s.ID]}
	n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: s.ID, Metadata: metadata, Log: log})
	if err != nil {
		return nil, err
	}
	for _, name := range s.Handlers {
		handlers[name](n, s)
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, 20*time.Second)
		err := n.Join(attempt)
		cancel()
		if err == nil || ctx.Err() != nil {
			return n, err
		}
		log.Warn("cannot join", "server", nc.ConnectedServerName(), "err", err)
		time.Sleep(100 * time.Millisecond) // Back off before the next attempt.
	}
}
