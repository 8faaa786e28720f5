// Quickstart is a web service that makes thumbnails. Any number of processes share the work, and any of them may crash.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"image"
	"image/jpeg"
	_ "image/png" // it reads both
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/image/draw"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
)

type MakeThumbnail struct{ Photo []byte }

func (MakeThumbnail) Kind() string { return "thumbnail.make" }

// thumbnail runs in any of the processes. If that crashes, it runs again in another one.
func thumbnail(_ context.Context, m *cluster.Msg[MakeThumbnail]) ([]byte, error) {
	photo, _, err := image.Decode(bytes.NewReader(m.Body.Photo))
	if err != nil { // an answer, so it does not run again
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
	mux.Handle("POST /thumbnails", page(func(r *http.Request) ([]byte, error) {
		id := rand.Text()
		photo, err := io.ReadAll(io.LimitReader(r.Body, 1<<20)) // Start refuses what is too large for a message
		if err != nil {
			return nil, err
		}
		return []byte(id + "\n"), jobs.Start(r.Context(), node, id, cluster.Any(), MakeThumbnail{photo})
	}))
	mux.Handle("GET /thumbnails/{id}", page(func(r *http.Request) ([]byte, error) {
		return jobs.Result[[]byte](r.Context(), node, r.PathValue("id")) // waits until it is done
	}))
	mux.Handle("GET /thumbnails/{id}/status", page(func(r *http.Request) ([]byte, error) {
		job, err := jobs.Get(r.Context(), node, r.PathValue("id"))
		return fmt.Appendln(nil, job.State, job.Node), err
	}))
	return mux
}

func page(answer func(*http.Request) ([]byte, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := answer(r); err != nil {
			slog.Warn("request failed", "path", r.URL.Path, "err", err) // The text can name nodes, so only the log gets it.
			http.Error(w, http.StatusText(cluster.HTTPStatus(err)), cluster.HTTPStatus(err))
		} else {
			_, _ = w.Write(body) // the client may be gone
		}
	})
}

func run(ctx context.Context) error {
	// Without a NATS_URL, this process runs the NATS server for the others.
	srv, err := embedded.DialOrStart(ctx, os.Getenv("NATS_URL"), embedded.Config{Dir: "data", Addr: cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:4222")})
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
