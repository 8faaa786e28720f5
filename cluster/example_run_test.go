package cluster_test

import (
	"context"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
)

type Welcome struct{ User string }

func (Welcome) Kind() string { return "user.welcome" }

// A web service enqueues work, serves health probes, and shuts down gracefully on Ctrl-C or SIGTERM. It connects to
// NATS_URL, or embeds NATS if that variable is empty. Try it with: curl -X POST localhost:8080/users/17
func ExampleNode_Run() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), embedded.Config{Dir: "data"})
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Log: slog.Default()})
	if err != nil {
		log.Fatal(err)
	}
	cluster.Handle(node, func(_ context.Context, m *cluster.Msg[Welcome]) error {
		log.Println("welcoming user", m.Body.User)
		return nil
	})

	mux := http.NewServeMux()
	mux.Handle("/health/", http.StripPrefix("/health", node.Health()))
	mux.HandleFunc("POST /users/{id}", func(w http.ResponseWriter, r *http.Request) {
		err := node.Send(r.Context(), cluster.Any(), Welcome{User: r.PathValue("id")})
		if err != nil {
			log.Print(err)
		}
		w.WriteHeader(cluster.HTTPStatus(err))
	})
	err = node.Run(ctx, func(ctx context.Context) error {
		return cluster.ListenAndServe(ctx, "localhost:8080", mux)
	})
	if err != nil {
		log.Fatal(err)
	}
}
