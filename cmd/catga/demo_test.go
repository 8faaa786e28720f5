package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// Without a browser, the demo kills a node by itself. It is a test of the whole: nothing may be lost.
func TestDemo(t *testing.T) {
	natstest.Scenario(t)
	r := catga(t.Context(), "", "demo", "--no-browser")
	if r.code != 0 || !matches(`(?s)n2 crashed or was disconnected \(kill -9\).*failed over to.*n2 has rejoined.*Sent \d{3,}\. Done \d{3,}\. Lost 0\.\n\d+ were redelivered`, r.out) {
		t.Errorf("%+v", r)
	}
}

// A broken demo is found and mended from another terminal.
func TestMendTheDemo(t *testing.T) {
	natstest.Scenario(t)
	d := begin(t, "demo", "--addr", "127.0.0.1:0")
	page := d.until(t, `The dashboard is at (http://\S+/)`)
	s := &shop{url: d.until(t, `--server (nats://\S+)`)}

	s.want(t, 0, `^Stored.\n$`, "send", "tile.render", `{"N":-1}`)
	s.eventually(t, `! 1 new dead letter`, "status")
	s.eventually(t, `catga dead show`, "doctor")
	s.want(t, 0, `there is no tile -1`, "dead", "show", document[[]groupDocument](t, s, 0, "dead")[0].ID)
	s.want(t, 0, `^1 message deleted.\n$`, "dead", "drop", "--kind", "tile.render", "--yes")

	reply, err := http.Post(page+"api/v1/demo/kill", "application/json", strings.NewReader(`{"node":"n1"}`))
	if err != nil {
		t.Fatal(err)
	}
	http.DefaultClient.CloseIdleConnections()
	if err := reply.Body.Close(); err != nil || reply.StatusCode != http.StatusOK {
		t.Fatal(reply.Status, err)
	}
	s.eventually(t, `! n1 crashed`, "status")
	s.want(t, 0, `n1 +crashed`, "nodes")
	if code := d.stop(); code != 0 || !strings.Contains(d.String(), "Lost 0.") {
		t.Errorf("exit code %d", code)
	}
}

func TestDemoWithoutBrowserServesItsAddress(t *testing.T) {
	natstest.Scenario(t)
	addr := natstest.Addrs(t, 1)[0]
	demo := natstest.Spawn(t, natstest.Command(t.Context(), "demo", "--addr", addr, "--no-browser"))
	demo.Await("The dashboard is at http://" + addr)

	reply, err := http.Get("http://" + addr + "/api/v1/state")
	if err != nil {
		t.Fatal(err)
	}
	defer http.DefaultClient.CloseIdleConnections()
	if err := reply.Body.Close(); err != nil || reply.StatusCode != http.StatusOK {
		t.Errorf("GET state = %s, %v, want 200", reply.Status, err)
	}

	if err := demo.Wait(); err != nil {
		t.Errorf("the demo exited with %v, want success: %q", err, demo.Unread())
	}
}
