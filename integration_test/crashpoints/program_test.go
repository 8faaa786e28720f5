//go:build long && linux && (amd64 || arm64)

package crashpoints

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	// victim is the name and the directory of the server whose crash points are enumerated.
	victim = "s0"
	// progressFile has one byte for each step that has been acknowledged.
	progressFile = "progress"

	// requestTimeout is when a request counts as lost in an election.
	requestTimeout = 5 * time.Second
)

// setup describes the servers of a program.
type setup struct {
	Root       string // It has the directory of each server.
	Servers    int
	Key        string
	PeerAddrs  []string
	Overwrites bool   // The program has overwriteSteps instead of lifecycleSteps.
	Transacts  bool   // The program has transactionSteps.
	Sends      bool   // The program has sendSteps.
	NextKey    string // If it is set, the start after the crash changes to this encryption key.
}

func (s setup) listSteps() []step {
	if s.Overwrites {
		return overwriteSteps
	}
	if s.Transacts {
		return transactionSteps
	}
	if s.Sends {
		return sendSteps
	}
	return lifecycleSteps
}

// program runs all servers in one process, so that a state has the directories of the victim's peers at the same instant.
type program struct {
	setup
	log       *slog.Logger
	headStart time.Duration // how long the victim waits for its peers to start without it
	oldKey    string

	running []*embedded.Server
	js      jetstream.JetStream
}

// content is what a client sees of the stream S. The zero value means that it does not exist.
type content struct {
	maxBytes  int64
	messages  string // their payloads
	lastSeq   uint64
	consumers int
}

// step is an idempotent operation, with the content after it.
type step struct {
	name string
	run  func(*program, context.Context) error
	want content
}

var lifecycleSteps = []step{
	{"start", (*program).start, content{}},
	{"join", (*program).join, content{}},
	{"create", setMaxBytes(1 << 20), content{1 << 20, "", 0, 0}},
	{"publish", publish("a"), content{1 << 20, "a", 1, 0}},
	{"create consumer", (*program).createConsumer, content{1 << 20, "a", 1, 1}},
	{"consume", (*program).consume, content{1 << 20, "a", 1, 1}},
	{"stop", (*program).stop, content{1 << 20, "a", 1, 1}},
	{"restart", (*program).start, content{1 << 20, "a", 1, 1}},
	{"resize", setMaxBytes(2 << 20), content{2 << 20, "a", 1, 1}},
	{"resize again", setMaxBytes(3 << 20), content{3 << 20, "a", 1, 1}},
	{"purge", (*program).purge, content{3 << 20, "", 1, 1}},
	{"publish again", publish("b"), content{3 << 20, "b", 2, 1}},
	{"delete consumer", (*program).deleteConsumer, content{3 << 20, "b", 2, 0}},
	{"delete", (*program).deleteStream, content{}},
}

// runSteps is the traced program.
func runSteps(s setup) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	progress := must(os.Create(filepath.Join(s.Root, progressFile)))
	defer progress.Close()

	p := &program{setup: s, log: slog.New(slog.DiscardHandler)}
	for _, next := range s.listSteps() {
		if err := next.run(p, ctx); err != nil {
			return fmt.Errorf("%s: %w", next.name, err)
		}
		must(progress.WriteString("."))
	}
	time.Sleep(time.Second) // nats-server removes the files of a stream in the background.
	must(progress.WriteString("."))
	return p.stop(ctx)
}

// start starts the servers that are not running.
func (p *program) start(ctx context.Context) error {
	if p.running == nil {
		p.running = make([]*embedded.Server, p.Servers)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, p.Servers)
	startServer := func(n int) {
		if p.running[n] == nil {
			p.running[n], errs[n] = embedded.Start(ctx, p.configure(n))
		}
		if errs[n] != nil {
			cancel()
		}
	}

	var peers, all sync.WaitGroup
	for n := 1; n < p.Servers; n++ {
		peers.Go(func() { startServer(n) })
	}
	headStart, endHeadStart := context.WithTimeout(ctx, p.headStart)
	all.Go(func() {
		peers.Wait()
		endHeadStart()
	})
	<-headStart.Done()
	startServer(0)
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}

	p.js = must(jetstream.New(p.running[0].Conn()))
	return nil
}

func (p *program) configure(n int) embedded.Config {
	name := fmt.Sprint("s", n)
	cfg := embedded.Config{Name: name, Dir: filepath.Join(p.Root, name), EncryptionKey: p.Key, MaxStore: 100 << 30, Log: p.log}
	cfg.OldEncryptionKey = p.oldKey
	if p.Servers > 1 {
		cfg.Addr = "127.0.0.1:0"
		cfg.Cluster.Name = "shop"
		cfg.Cluster.Addr = p.PeerAddrs[n]
		cfg.Cluster.Peers = p.PeerAddrs
	}
	return cfg
}

// stop stops the victim.
func (p *program) stop(context.Context) error {
	srv := p.running[0]
	p.running[0] = nil
	return srv.Close()
}

func (p *program) stopAll() {
	var closing sync.WaitGroup
	for _, srv := range p.running {
		if srv != nil {
			closing.Go(func() { _ = srv.Close() }) // The directories are discarded.
		}
	}
	closing.Wait()
}

type greeting struct{}

func (greeting) Kind() string { return "greeting" }

// join runs a node until it has handled a message.
func (p *program) join(ctx context.Context) error {
	node := must(cluster.New(p.running[0].Conn(), cluster.Config{Cluster: "shop", Log: p.log}))
	defer node.Close()
	handling, markHandled := context.WithCancel(ctx)
	defer markHandled()
	cluster.Handle(node, func(context.Context, *cluster.Msg[greeting]) error {
		markHandled()
		return nil
	})

	if err := node.Join(ctx); err != nil {
		return err
	}
	if err := node.Send(ctx, cluster.Any(), greeting{}); err != nil {
		return err
	}
	<-handling.Done()
	return errors.Join(ctx.Err(), node.Leave(ctx))
}

// retry repeats a request until it succeeds or ctx is done.
func retry(ctx context.Context, request func(context.Context) error) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		err := request(attempt)
		cancel()
		if err == nil || !natsio.Sleep(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

func setMaxBytes(size int64) func(*program, context.Context) error {
	return func(p *program, ctx context.Context) error {
		return retry(ctx, func(ctx context.Context) error {
			_, err := p.js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: p.Servers, MaxBytes: size, Duplicates: time.Hour})
			return err
		})
	}
}

func publish(payload string) func(*program, context.Context) error {
	return func(p *program, ctx context.Context) error {
		return retry(ctx, func(ctx context.Context) error {
			_, err := p.js.Publish(ctx, "S", []byte(payload), jetstream.WithMsgID(payload))
			return err
		})
	}
}

func (p *program) createConsumer(ctx context.Context) error {
	return retry(ctx, func(ctx context.Context) error {
		_, err := p.js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "c", AckWait: time.Second})
		return err
	})
}

// consume leaves the message unacknowledged, so that it can be repeated.
func (p *program) consume(ctx context.Context) error {
	return retry(ctx, func(ctx context.Context) error {
		consumer, err := p.js.Consumer(ctx, "S", "c")
		if err != nil {
			return err
		}
		_, err = consumer.Next(jetstream.FetchContext(ctx))
		return err
	})
}

func (p *program) purge(ctx context.Context) error {
	return retry(ctx, func(ctx context.Context) error {
		stream, err := p.js.Stream(ctx, "S")
		if err != nil {
			return err
		}
		return stream.Purge(ctx)
	})
}

func (p *program) deleteConsumer(ctx context.Context) error {
	return retry(ctx, func(ctx context.Context) error { return ignoreNotFound(p.js.DeleteConsumer(ctx, "S", "c")) })
}

func (p *program) deleteStream(ctx context.Context) error {
	return retry(ctx, func(ctx context.Context) error { return ignoreNotFound(p.js.DeleteStream(ctx, "S")) })
}

func ignoreNotFound(err error) error {
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound) {
		return nil
	}
	return err
}
