// Quickstart is a web service that makes thumbnails. Its processes share a work queue, and any of them may crash.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"image"
	"image/jpeg"
	_ "image/png" // registers the PNG decoder
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
	"golang.org/x/image/draw"
)

type MakeThumbnail struct{ Photo []byte }

func (MakeThumbnail) Kind() string { return "thumbnail.make" }

// thumbnail runs in any process. If that process crashes, the job is redelivered to another one.
func thumbnail(_ context.Context, m *cluster.Msg[MakeThumbnail]) ([]byte, error) {
	photo, _, err := image.Decode(bytes.NewReader(m.Body.Photo))
	if err != nil { // A code below 500 rejects the job without a retry.
		return nil, &cluster.HandlerError{Code: http.StatusUnsupportedMediaType, Message: err.Error()}
	}
	w, h := photo.Bounds().Dx(), photo.Bounds().Dy()
	small := image.NewRGBA(image.Rect(0, 0, max(1, 200*w/max(w, h)), max(1, 200*h/max(w, h))))
	draw.CatmullRom.Scale(small, small.Bounds(), photo, photo.Bounds(), draw.Src, nil)
	var out bytes.Buffer
	err = jpeg.Encode(&out, small, nil)
	return out.Bytes(), err
}

func routes(node *cluster.Node) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /thumbnails", serve(func(r *http.Request) ([]byte, error) {
		id := rand.Text()
		photo, err := io.ReadAll(io.LimitReader(r.Body, 1<<20)) // Start rejects a photo that is too large.
		if err != nil {
			return nil, err
		}
		return []byte(id + "\n"), jobs.Start(r.Context(), node, id, cluster.Any(), MakeThumbnail{photo})
	}))
	mux.Handle("GET /thumbnails/{id}", serve(func(r *http.Request) ([]byte, error) {
		return jobs.Result[[]byte](r.Context(), node, r.PathValue("id")) // Result waits for the job to finish.
	}))
	mux.Handle("GET /thumbnails/{id}/status", serve(func(r *http.Request) ([]byte, error) {
		job, err := jobs.Get(r.Context(), node, r.PathValue("id"))
		return []byte(string(job.State) + " " + job.Node + "\n"), err
	}))
	return mux
}

func serve(respond func(*http.Request) ([]byte, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := respond(r); err != nil {
			slog.Warn("request failed", "path", r.URL.Path, "err", err) // The text can name nodes, so it is only logged.
			http.Error(w, http.StatusText(cluster.HTTPStatus(err)), cluster.HTTPStatus(err))
		} else {
			_, _ = w.Write(body) // The client may have disconnected.
		}
	})
}

func run(ctx context.Context) error {
	// Without NATS_URL, this process embeds the NATS server that the others connect to.
	cfg := embedded.Config{Dir: "data", Addr: cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:4222")}
	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), cfg)
	if err != nil {
		return err
	}
	defer srv.Close()
	node, err := cluster.New(srv.Conn(), cluster.Config{Cluster: "photos", Log: slog.Default()})
	if err != nil {
		return err
	}
	jobs.Handle(node, thumbnail)
	return node.Run(ctx, func(ctx context.Context) error {
		return cluster.ListenAndServe(ctx, cmp.Or(os.Getenv("HTTP_ADDR"), "127.0.0.1:8080"), routes(node))
	})
}

func main() {
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}
