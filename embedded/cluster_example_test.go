package embedded_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
)

// threeServers starts three servers in one process. On three machines, Peers would be the same.
func threeServers(ctx context.Context) (servers [3]*embedded.Server, end func()) {
	root, err := os.MkdirTemp("", "example-")
	if err != nil {
		log.Fatal(err)
	}
	var peers []string
	for range servers { // free ports; machines can all use the same one
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			log.Fatal(err)
		}
		_ = l.Close()
		peers = append(peers, l.Addr().String())
	}
	var wg sync.WaitGroup
	for i, addr := range peers {
		wg.Go(func() {
			name := fmt.Sprint("nats-", i+1)
			s, err := embedded.Start(ctx, embedded.Config{
				Dir: filepath.Join(root, name), Name: name,
				Cluster: embedded.Cluster{Name: "shop", Addr: addr, Peers: peers},
			})
			if err != nil {
				log.Fatal(err)
			}
			servers[i] = s
		})
	}
	wg.Wait()
	return servers, func() {
		for _, s := range servers {
			_ = s.Close()
		}
		_ = os.RemoveAll(root)
	}
}

// createWithRetries creates a stream on a cluster that has just started. An election can drop the request, and NATS
// refuses a replicated stream until its leader has heard from enough servers.
func createWithRetries(ctx context.Context, js jetstream.JetStream, config jetstream.StreamConfig) (jetstream.Stream, error) {
	for {
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
		stream, err := js.CreateStream(attempt, config)
		cancel()
		if err == nil || ctx.Err() != nil {
			return stream, err
		}

		log.Printf("cannot create stream %s yet: %v", config.Name, err)
		time.Sleep(time.Second) // This paces the retries.
	}
}

// Three servers with the same list of peers replicate their streams.
func ExampleStart_cluster() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	servers, end := threeServers(ctx)
	defer end()

	js, err := jetstream.New(servers[0].Conn())
	if err != nil {
		log.Fatal(err)
	}

	st, err := createWithRetries(ctx, js, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println("replicas:", 1+len(st.CachedInfo().Cluster.Replicas))
	// Output: replicas: 3
}
