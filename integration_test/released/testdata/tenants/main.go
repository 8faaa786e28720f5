// Command tenants is a worker with schedules and a Spread, which speaks the protocol of testdata/service. With the API of
// the eleventh release, it pins all tasks to the node c, and declares a schedule whose name is a domain.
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

type digest struct{ Schedule string }

func (digest) Kind() string { return "digest" }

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

func main() {
	ctx := context.Background()
	var spec struct {
		ID, URL string
		API     int
	}
	check(json.Unmarshal([]byte(os.Args[1]), &spec))
	nc, err := cluster.Dial(ctx, spec.URL)
	check(err)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: spec.ID})
	check(err)

	cluster.Handle(n, func(_ context.Context, m *cluster.Msg[digest]) error {
		say("tick", m.Body.Schedule, m.ID)
		return nil
	})
	tasks := cluster.Spread(n, "shard", func(ctx context.Context, key string, t cluster.Term) error {
		say("task began", key, fmt.Sprint(t.Fence()))
		<-ctx.Done()
		say("task ended", key, "")
		return nil
	})

	var keys []string
	pins := map[string]string{}
	for i := range 12 {
		keys = append(keys, fmt.Sprint("shard:", i))
		pins[keys[i]] = "c"
	}
	schedules := []string{"billing"}
	if assigner, ok := any(tasks).(interface{ Assign(map[string]string) error }); ok && spec.API >= 11 {
		check(assigner.Assign(pins))
		schedules = append(schedules, "acme.com")
	} else {
		check(tasks.Set(keys))
	}

	check(n.Join(ctx))
	for _, name := range schedules {
		check(n.Schedule(ctx, name, "*/2 * * * * *", digest{name}))
	}
	say("joined", "", "")

	_, _ = io.Copy(io.Discard, os.Stdin)
	check(n.Leave(ctx))
}
