// Hello is the smallest cluster. Each process lists the members, and sends the lines that you type to one node or to all.
package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

type Note struct{ Text string }

func (Note) Kind() string { return "hello.note" }

func printNote(_ context.Context, m *cluster.Msg[Note]) error {
	fmt.Printf("%s says: %s\n", m.From, m.Body.Text)
	return nil
}

func printMembers(ctx context.Context, node *cluster.Node) {
	for e := range node.Watch(ctx) {
		switch e.Kind {
		case cluster.Joined:
			fmt.Println(e.Member.ID, "is a member")
		case cluster.Left, cluster.Lost:
			fmt.Println(e.Member.ID, "is gone:", e.Member.Reason)
		}
	}
}

// sendLines sends "b hi" to the node b, and "all hi" to every node.
func sendLines(ctx context.Context, node *cluster.Node) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		recipient, text, _ := strings.Cut(lines.Text(), " ")
		var target cluster.Target = cluster.To(recipient)
		if recipient == "all" {
			target = cluster.All()
		}
		if err := node.Send(ctx, target, Note{text}); err != nil {
			fmt.Println(err)
		}
	}
}

func run(ctx context.Context) error {
	// Without NATS_URL, this process embeds the NATS server that the others connect to.
	cfg := embedded.Config{Addr: cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:4222")}
	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg)
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "hello", Node: os.Getenv("NODE")})
	if err != nil {
		return err
	}
	cluster.Handle(node, printNote)
	return node.Run(ctx, func(ctx context.Context) error {
		go sendLines(ctx, node) // A read of the terminal cannot be canceled, so it ends with the process.
		printMembers(ctx, node)
		return nil
	})
}

func main() {
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}
