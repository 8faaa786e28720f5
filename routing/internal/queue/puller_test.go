package queue_test

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// An idle node costs two messages a second with one kind, and half a message for each further one.
func TestIdleTraffic(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	server := natstest.Start(t)
	var ran runs
	q := join(t, server.URL(), "a", ran.kind())
	messages := func() int {
		resp, err := http.Get(server.MonitorURL() + "/varz")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var v struct {
			In  int `json:"in_msgs"`
			Out int `json:"out_msgs"`
		}
		if err := json.NewDecoder(resp.Body).Decode(&v); err != nil {
			t.Fatal(err)
		}
		return v.In + v.Out
	}
	time.Sleep(time.Second) // Let the traffic of Start subside.
	before := messages()
	time.Sleep(8 * time.Second) // This is the measured period.
	if n := messages() - before; n < 8 || n > 24 {
		t.Errorf("%d messages in 8 s, want 16", n)
	}
	send(t, q, "work", "x")
	natstest.Eventually(t, "it still pulls", func() bool { return ran.len() == 1 })
}
