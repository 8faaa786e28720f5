package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
)

// A server in memory is for tests and for programs that are a single process.
func ExampleStart() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	js, err := jetstream.New(srv.Conn())
	if err != nil {
		log.Fatal(err)
	}
	kv, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "prices", Storage: jetstream.MemoryStorage})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := kv.PutString(ctx, "tea", "4.20"); err != nil {
		log.Fatal(err)
	}
	price, err := kv.Get(ctx, "tea")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(price.Value()))
	// Output: 4.20
}

// A server on disk locks its directory.
func ExampleStart_dir() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	srv, err := embedded.Start(ctx, embedded.Config{Dir: dir})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	_, err = embedded.Start(ctx, embedded.Config{Dir: dir})
	fmt.Println(errors.Is(err, embedded.ErrDirLocked))
	// Output: true
}

// In production an environment variable has the URL. On a developer's machine it is empty.
func ExampleDialOrStart() {
	srv, err := embedded.DialOrStart(context.Background(), os.Getenv("EXAMPLE_NATS_URL"), embedded.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()
	fmt.Println("embedded:", srv.Embedded())
	// Output: embedded: true
}

// If no server answers, the error contains the URL and the time.
func ExampleDialOrStart_noServer() {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_, err := embedded.DialOrStart(ctx, "nats://127.0.0.1:1", embedded.Config{})
	fmt.Println(errors.Is(err, nats.ErrNoServers))
	// Output: true
}

// If a process has several nodes, each needs its own connection.
func ExampleServer_Dial() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()
	for _, name := range []string{"a", "b"} {
		nc, err := srv.Dial(ctx, nats.Name(name))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(nc.Opts.Name, nc.Status())
	}
	// Output:
	// a CONNECTED
	// b CONNECTED
}

// Another process connects to the server.
func ExampleServer_ClientURL() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{Addr: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()
	other, err := embedded.DialOrStart(ctx, srv.ClientURL(), embedded.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer other.Close()
	fmt.Println(other.Embedded(), other.ClientURL() == srv.ClientURL())
	// Output: false true
}

// A service ends when it gets a signal or when its server ends.
func ExampleServer_Done() {
	srv, err := embedded.Start(context.Background(), embedded.Config{})
	if err != nil {
		log.Fatal(err)
	}
	go srv.Close()
	<-srv.Done()
	fmt.Println(srv.Err())
	// Output: <nil>
}

// Package admin removes lost servers over this connection. A single server has none.
func ExampleServer_System() {
	srv, err := embedded.Start(context.Background(), embedded.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()
	_, err = srv.System(context.Background())
	fmt.Println(err)
	// Output: embedded: system: the server is not part of a cluster
}

func ExampleServer_SetUsers() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{Addr: "127.0.0.1:0", Users: []embedded.User{{Name: "shop", Password: "old"}}})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer srv.Close()
	fmt.Println(srv.SetUsers([]embedded.User{{Name: "shop", Password: "new"}}))
	nc, err := nats.Connect(srv.ClientURL(), nats.UserInfo("shop", "new"))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer nc.Close()
	fmt.Println(nc.IsConnected())
	// Output:
	// <nil>
	// true
}

// Most programs pass no overrides.
func ExampleConfigFromEnv() {
	cfg, err := embedded.ConfigFromEnv("CATGA_MAX_STORE=10GB", "CATGA_PEERS=a:6222,b:6222,c:6222")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(cfg.MaxStore>>30, "GiB on", len(cfg.Cluster.Peers), "servers")
	// Output: 10 GiB on 3 servers
}

// Dashboards read the state of the server over HTTP.
func ExampleServer_MonitorURL() {
	srv, err := embedded.Start(context.Background(), embedded.Config{Name: "nats-1", Monitor: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()
	fmt.Println(srv.Name(), srv.MonitorURL() != "")
	// Output: nats-1 true
}
