package recovery_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
	"github.com/catga/catga-go/routing/internal/queue"
)

const childURL = "RECOVERY_TEST_URL"

func TestMain(m *testing.M) {
	if url := os.Getenv(childURL); url != "" {
		go playNode(url)
		_, _ = io.Copy(io.Discard, os.Stdin) // until the test ends
		return
	}
	natstest.Main(m)
}

// playNode is the node "lost". It prints a line for each message that it begins to run, and never
// ends.
func playNode(url string) {
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	nc, err := nats.Connect(url)
	must(err)
	k := handler.New(handler.Kind{Name: "k", Concurrency: 100, Handle: func(ctx context.Context, m *handler.Message) (handler.Answer, error) {
		fmt.Println(m.ID)
		<-ctx.Done()
		return handler.Answer{}, nil
	}})
	s, err := msgstore.Open(context.Background(), nc, msgstore.Config{Cluster: "test", Node: "lost"})
	must(err)
	q := queue.New(s, queue.Config{Kinds: map[string]*handler.Runner{"k": k}})
	must(q.Prepare(context.Background()))
	must(q.Start(context.Background()))
}

// A process is killed with messages in its handlers, and its NATS server may be killed with it. All
// messages run elsewhere, and once.
func TestKilledProcess(t *testing.T) {
	for name, killServer := range map[string]bool{"alone": false, "with its NATS server": true} {
		t.Run(name, func(t *testing.T) {
			server := natstest.Start(t)
			c := &cluster{view: newView(), dial: func() *nats.Conn { return natstest.Dial(t, server.URL()) }, ran: map[string][]string{}}
			a := c.join(t, "a", queue.Keep, "k")
			a.Kinds["k"].Pause()
			lost := c.startProcess(t, server.URL())
			var ids []string
			for i := range 50 {
				work, mail := fmt.Sprint("work ", i), fmt.Sprint("mail ", i)
				send(t, a, msgstore.Any, work)
				send(t, a, msgstore.Node("lost"), mail)
				ids = append(ids, work, mail)
			}
			for range ids { // all of them run
				if !lost.lines.Scan() {
					t.Fatal("the process ended")
				}
			}
			lost.kill()
			if killServer {
				server.Kill()
			}
			a.Kinds["k"].Resume()
			lost.State = members.Lost
			c.set(lost.Member)
			if killServer {
				server.Restart(t)
			}
			start := time.Now()
			for _, id := range ids {
				c.await(t, id, "a")
			}
			t.Log("they ran elsewhere after", time.Since(start))
			if time.Since(start) > 12*time.Second {
				t.Error("they ran after the ack wait")
			}
		})
	}
}

// process is the node "lost" in a process of its own.
type process struct {
	members.Member
	lines *bufio.Scanner
	kill  func()
}

func (c *cluster) startProcess(t *testing.T, url string) *process {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childURL+"="+url)
	cmd.Stderr = os.Stderr
	_, err := cmd.StdinPipe() // it ends with this process
	stdout, err2 := cmd.StdoutPipe()
	if err := errors.Join(err, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	p := &process{members.Member{ID: "lost", Token: "t", Kinds: []string{"k"}, Mail: string(queue.Move)}, bufio.NewScanner(stdout), sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})}
	t.Cleanup(p.kill)
	c.set(p.Member)
	return p
}
