// Sensors keeps one endless connection to each of 30 sensors, spread over three processes that each embed a NATS
// server. Any process answers a request for any sensor by calling its owner. If you stop or kill one, the others take
// over its connections. The pattern to copy is in collector.go.
//
//	go run ./examples/sensors 1    and the same with 2 and 3, in separate terminals
//
//	curl 127.0.0.1:8091/sensors           the owner of each sensor
//	curl 127.0.0.1:8092/sensors/room-7    its latest reading
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("sensors: ")
	port := flag.Int("port", 8091, "the first of six `ports`: three for HTTP, and three for NATS")
	dir := flag.String("dir", filepath.Join(os.TempDir(), "catga-sensors"), "store the data of NATS in this `directory`")
	url := flag.String("nats", "", "use the NATS server at this `URL` instead of embedding one")
	flag.Usage = func() {
		fmt.Fprintln(flag.CommandLine.Output(), "usage: sensors [flags] 1|2|3")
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
	name := fmt.Sprint("sensors-", number)
	if url == "" {
		log.Print("waiting for the other processes: the first start needs all three, later starts need two")
	}
	srv, err := embedded.DialOrStart(ctx, url, embedded.Config{
		Name: name, Dir: filepath.Join(dir, name),
		Cluster: embedded.Cluster{Name: "sensors", Addr: address(2 + number), Peers: []string{address(3), address(4), address(5)}},
	})
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "sensors", Node: name})
	if err != nil {
		return err
	}
	c, err := newCollector(node, listSensors())
	if err != nil {
		return err
	}
	return node.Run(ctx, func(ctx context.Context) error {
		log.Printf("try curl %s/sensors, and stop this process with Ctrl+C or kill -9 %d", address(number-1), os.Getpid())
		return cluster.ListenAndServe(ctx, address(number-1), c.newHandler())
	})
}
