// Command carts is a node that uses only what the fourth release has of package jobs. It speaks the protocol of the
// command service, and handles the kind "cart" unless its ID is "client".
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

type cart struct{ Items string }

func (cart) Kind() string { return "cart" }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func report(what, text string) {
	check(json.NewEncoder(os.Stdout).Encode(map[string]string{"What": what, "Text": text}))
}

func main() {
	var spec struct{ ID, URL string }
	check(json.Unmarshal([]byte(os.Args[1]), &spec))
	ctx := context.Background()
	nc, err := cluster.Dial(ctx, spec.URL)
	check(err)
	n, err := cluster.New(nc, cluster.Config{Cluster: "shop", Node: spec.ID})
	check(err)
	if spec.ID != "client" {
		jobs.Handle(n, func(ctx context.Context, m *cluster.Msg[cart]) (string, error) {
			if m.ID == "slow" {
				report("began", m.ID)
				<-ctx.Done()
				report("stopped", fmt.Sprint(context.Cause(ctx)))
			}
			return jobs.AwaitSignal[string](ctx, "close", 1<<60)
		})
	}
	check(n.Join(ctx))
	report("joined", "")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var result string
		switch args := strings.Fields(lines.Text()); args[0] {
		case "push":
			err = jobs.Push(ctx, n, args[1], "item", args[2])
		case "signal":
			err = jobs.Signal(ctx, n, args[1], "close", args[2])
		case "cancel":
			err = jobs.CancelWithChildren(ctx, n, args[1])
		case "result":
			result, err = jobs.Result[string](ctx, n, args[1])
		}
		check(err)
		report("did", result)
	}
}
