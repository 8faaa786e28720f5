package patterns_test

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
)

// serveRoom streams a topic as server-sent events. Each event has its Msg.Seq as its ID. After a disconnect, the browser
// sends the last ID back, and resumes without a gap.
func serveRoom(node *cluster.Node, w http.ResponseWriter, r *http.Request) {
	start := cluster.Last(50)
	if seq, err := strconv.ParseUint(r.Header.Get("Last-Event-ID"), 10, 64); err == nil {
		start = cluster.Since(seq)
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("X-Accel-Buffering", "no") // Without this, nginx buffers the events.
	response := http.NewResponseController(w)
	if err := response.Flush(); err != nil { // Send the status now, because the room may be empty.
		return
	}
	for m, err := range cluster.Follow[cluster.Raw](r.Context(), node, "room."+r.PathValue("room"), start) {
		switch {
		case errors.Is(err, cluster.ErrRemoved):
			fmt.Fprint(w, "event: reload\ndata:\n\n") // The browser may have missed messages.
		case err != nil:
			return
		default:
			data := strings.ReplaceAll(string(m.Body.Data), "\n", "\ndata: ") // Each line needs the prefix.
			fmt.Fprintf(w, "id: %d\ndata: %s\n\n", m.Seq, data)
		}
		if err := response.Flush(); err != nil {
			return
		}
	}
}

func TestBrowserResumes(t *testing.T) {
	node := newNode(t, nil)
	join(t, node)
	mux := http.NewServeMux()
	mux.HandleFunc("/{room}", func(w http.ResponseWriter, r *http.Request) { serveRoom(node, w, r) })
	server := httptest.NewServer(mux)
	defer server.Close()
	client := &http.Client{Timeout: time.Minute}

	var lastID string
	for _, want := range []string{`"first"`, `"second"`} {
		if err := node.Send(t.Context(), cluster.Topic("room.42"), cluster.Raw{Name: "said", Data: []byte(want)}); err != nil {
			t.Fatal(err)
		}
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/42", nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Last-Event-ID", lastID)
		response, err := client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		_, err = fmt.Fscanf(bufio.NewReader(response.Body), "id: %s\ndata: %s\n", &lastID, &got)
		if err := errors.Join(err, response.Body.Close()); err != nil || got != want {
			t.Fatalf("got %s, %v; want %s", got, err, want)
		}
	}
}
