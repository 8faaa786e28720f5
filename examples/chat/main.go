// Chat is a chat server with rooms, history and presence. It runs as three processes, each of which embeds a NATS
// server. If you kill one, its users reconnect to another. The pattern to copy is in room.go.
//
//	go run ./examples/chat 1    and the same with 2 and 3, in separate terminals
//
// Then open http://127.0.0.1:8081/ in several windows.
package main

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

//go:embed page.html
var page []byte

func main() {
	log.SetFlags(0)
	log.SetPrefix("chat: ")
	port := flag.Int("port", 8081, "the first of six `ports`: three for browsers, and three for NATS")
	dir := flag.String("dir", filepath.Join(os.TempDir(), "catga-chat"), "store the messages in this `directory`")
	url := flag.String("nats", "", "use the NATS server at this `URL` instead of embedding one")
	flag.Usage = func() {
		fmt.Fprintln(flag.CommandLine.Output(), "usage: chat [flags] 1|2|3")
		flag.PrintDefaults()
	}
	flag.Parse()
	number, err := strconv.Atoi(flag.Arg(0))
	if err != nil || number < 1 || number > 3 || flag.NArg() > 1 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second Ctrl+C exits immediately.
	if err := run(ctx, number, *port, *dir, *url); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, number, port int, dir, url string) error {
	address := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", port+i) }
	name := fmt.Sprint("chat-", number)
	listener, err := net.Listen("tcp", address(number-1))
	if err != nil {
		return fmt.Errorf("%w: is another chat %d running? If not, choose other ports with -port", err, number)
	}
	defer listener.Close()

	if url == "" {
		log.Print("waiting for the other processes: the first start needs all three, later starts need two")
	}
	srv, err := embedded.DialOrStart(ctx, url, embedded.Config{
		Name: name, Dir: filepath.Join(dir, name),
		Cluster: embedded.Cluster{Name: "chat", Addr: address(2 + number), Peers: []string{address(3), address(4), address(5)}},
	})
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "chat", Node: name, Endpoint: address(number - 1), Log: slog.Default()})
	if err != nil {
		return err
	}
	c := newChat(node)
	if err := node.Join(ctx); err != nil {
		return err
	}
	defer node.Close()

	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(page) })
	mux.HandleFunc("GET /room", c.serve)
	web := &http.Server{
		Handler: mux, ReadHeaderTimeout: 5 * time.Second,
		BaseContext: func(net.Listener) context.Context { return ctx }, // Canceling ctx closes the WebSockets.
	}
	defer web.Close()
	failed := make(chan error, 1)
	go func() { failed <- web.Serve(listener) }()
	go func() { _ = every(ctx, 500*time.Millisecond, func() error { return c.refreshUsers(ctx) }) }()
	log.Printf("open http://%s/, and stop this process with Ctrl+C or kill -9 %d", listener.Addr(), os.Getpid())
	select {
	case <-ctx.Done():
		return nil
	case err := <-failed:
		return err
	case <-srv.Done():
	case <-node.Done():
	}
	return cmp.Or(node.Err(), srv.Err(), errors.New("the node has stopped"))
}
