//go:build long

package machines_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

// The messages of the rolling upgrade.
type (
	upJob  struct{ ID string }
	upAsk  struct{}
	upTold struct{ Node, Version string }
)

func (upJob) Kind() string   { return "upgrade.job" }
func (upAsk) Kind() string   { return "upgrade.ask" }
func (upAsk) Returns(upTold) {}

// serviceEnv makes the test binary a service.
const serviceEnv = "CATGA_MACHINES_SERVICE"

// serviceSpec says what a service is.
type serviceSpec struct {
	Name, Version, Dir, Addr, Route string
	Peers                           []string
}

// event is one line that a service prints.
type event struct{ What, Text string }

// serviceMain is the main of a service: a server of the cluster and a node in one
// process, until its input ends.
func serviceMain(spec string) int {
	var s serviceSpec
	err := json.Unmarshal([]byte(spec), &s)
	if err == nil {
		err = serve(s)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, s.Name+":", err)
		return 1
	}
	return 0
}

func serve(s serviceSpec) error {
	var mu sync.Mutex
	out := json.NewEncoder(os.Stdout)
	say := func(what, text string) {
		mu.Lock()
		defer mu.Unlock()
		_ = out.Encode(event{what, text})
	}
	ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
	defer cancel()
	srv, err := embedded.Start(ctx, embedded.Config{
		Name: s.Name, Dir: s.Dir, Addr: s.Addr,
		Cluster: embedded.Cluster{Name: "machines", Addr: s.Route, Peers: s.Peers},
	})
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{
		Cluster: "upgrade", Node: s.Name, Metadata: map[string]string{"version": s.Version},
	})
	if err != nil {
		return err
	}
	defer node.Close()
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[upJob]) error {
		say("done", m.Body.ID)
		return nil
	})
	cluster.HandleCall(node, func(context.Context, *cluster.Msg[upAsk]) (upTold, error) {
		return upTold{s.Name, s.Version}, nil
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	web := &http.Server{Handler: node.Health()}
	go func() { _ = web.Serve(l) }()
	defer web.Close()
	say("serving", l.Addr().String())
	if err := node.Join(ctx); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	soft, end := context.WithTimeout(context.Background(), 20*time.Second)
	defer end()
	return node.Leave(soft)
}
