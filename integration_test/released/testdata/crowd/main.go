// Command crowd runs many nodes of one work queue, each on its own connection. It speaks the protocol of testdata/service.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
)

const nodes = 20

type order struct{ Name string }

func (order) Kind() string { return "order" }

var output sync.Mutex

func say(what, kind, text string) {
	output.Lock()
	defer output.Unlock()
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{"What": what, "Kind": kind, "Text": text, "At": time.Now()}))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func join(ctx context.Context, url, id string) *cluster.Node {
	nc, err := cluster.Dial(ctx, url)
	check(err)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: id, Mail: cluster.MailNone})
	check(err)

	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[order]) error {
		say("handled", id, m.Body.Name)
		time.Sleep(500 * time.Millisecond) // The nodes that have a turn would need 10 s for a burst.
		return nil
	}, cluster.Concurrency(4))
	check(n.Join(ctx))
	return n
}

func main() {
	ctx := context.Background()
	var spec struct{ ID, URL string }
	check(json.Unmarshal([]byte(os.Args[1]), &spec))

	var all []*cluster.Node
	for i := range nodes {
		all = append(all, join(ctx, spec.URL, fmt.Sprint(spec.ID, "-", i)))
	}
	say("joined", "", "")

	_, _ = io.Copy(io.Discard, os.Stdin)
	var leaving sync.WaitGroup
	for _, n := range all {
		leaving.Go(func() { check(n.Leave(ctx)) })
	}
	leaving.Wait()
}
