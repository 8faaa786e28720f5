package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

const plainProgram = "testdata/plain/main.go"

// TestPlainProgramNeedsOnlyTheWireDocument: a program that imports nothing of
// this module sends durable work, calls, gathers, reads records and dead
// letters, by docs/internals/wire.md alone.
func TestPlainProgramNeedsOnlyTheWireDocument(t *testing.T) {
	natstest.Scenario(t)
	onlyImportsNATS(t)
	bin := filepath.Join(t.TempDir(), "plain.exe")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", bin, "./"+plainProgram).CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	w := newWorld(t)
	heard := newHeard()
	var nodes []*cluster.Node
	for _, id := range []string{"a", "b"} {
		n := w.node(t, id, func(n *cluster.Node) {
			cluster.Handle(n, func(_ context.Context, m *cluster.Msg[note]) error {
				heard.add(id, m)
				return nil
			})
			cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[echo]) (echoed, error) {
				return echoed{id, m.Body.Text}, nil
			})
			cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[refuse]) (echoed, error) {
				return echoed{}, &cluster.HandlerError{Code: m.Body.Code, Message: m.Body.Text}
			})
		})
		if err := n.Join(bounded(t)); err != nil {
			t.Fatal(err)
		}
		if err := n.SetMetadata(bounded(t), map[string]string{"zone": id}); err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		sees(t, n, "both", online("a", "b"))
	}

	said := runPlain(t, bin, w)
	for what, want := range map[string]string{
		"members":                                `{"a":["test.echo","test.note","test.refuse"],"b":["test.echo","test.note","test.refuse"]}`,
		`stored "work"}`:                         `{"repeat":false,"stream":"WORK"}`,
		`stored "once"}`:                         `{"repeat":false,"stream":"WORK"} {"repeat":true,"stream":"WORK"}`,
		`stored "from"}`:                         `{"repeat":false,"stream":"WORK"}`,
		`stored "mail"}`:                         `{"repeat":false,"stream":"MAIL"}`,
		`stored "all"}`:                          `{"repeat":false,"stream":"FANOUT"}`,
		"call b":                                 `{"Node":"b","Text":"hello"}`,
		"call without an answer":                 `null`,
		"call that fails":                        `{"code":"422","error":"no","refused":""}`,
		"call that fails at length":              `{"code":"409","error":"two\nlines","refused":""}`,
		"call of another version":                `{"code":"503","error":"version","refused":"version"}`,
		"call of nobody":                         `"nats: no responders available for request"`,
		"gather":                                 `{"a":true,"b":true}`,
		`stored "later"}`:                        `{"repeat":false,"stream":"LATER"}`,
		"question about a call that is answered": `{"Node":"a","Text":"again"}`,
		"question about a call that is lost":     `{"code":"503","error":"never-seen","refused":"never-seen"}`,
		"dead letter":                            `{"attempts":"1","body":"{","id":"plain.x-2","node":true,"reason":true,"subject":"work.test.note"}`,
		"service":                                `{"id":"a","endpoints":[{"name":"test--echo"},{"name":"test--note"},{"name":"test--refuse"}]}`,
	} {
		if got := strings.Join(said[what], " "); got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		}
	}
	if got := said["call any"]; len(got) != 1 || got[0] != `{"Node":"a","Text":"hello"}` && got[0] != `{"Node":"b","Text":"hello"}` {
		t.Errorf("call any: %s", got)
	}
	for what, code := range map[string]string{"call with a broken body": "400", "call in another codec": "400"} {
		if got := said[what]; len(got) != 1 || !strings.Contains(got[0], `"code":"`+code+`"`) {
			t.Errorf("%s: %s, want code %s", what, got, code)
		}
	}

	heard.wait(t, map[string]string{
		"work": "any", "once": "any", "from": "any", "mail": "b", "all": "a b", "not a": "b", "zone b": "b",
		"called": "a", "at most once": "a", "later": "any",
	})
	if m := heard.message("once"); m.ID != "plain.x-1" || m.From != "" || m.Header.Get("colour") != "red" || m.Attempt != 1 {
		t.Errorf("%+v", m)
	}
	if m := heard.message("later"); m.ID != "reminder" {
		t.Errorf("%+v", m)
	}
	if m := heard.message("from"); m.ID != "order-7" || m.From != "outside" {
		t.Errorf("%+v", m)
	}
}

// onlyImportsNATS reads the imports of the program.
func onlyImportsNATS(t *testing.T) {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), plainProgram, nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	for _, im := range f.Imports {
		p, err := strconv.Unquote(im.Path.Value)
		if err != nil {
			t.Fatal(err)
		}
		if root, _, _ := strings.Cut(p, "/"); strings.Contains(root, ".") && !strings.HasPrefix(p, "github.com/nats-io/nats.go") {
			t.Errorf("%s imports %s", plainProgram, p)
		}
	}
}

// runPlain runs the program and returns what it said, by what it is about.
func runPlain(t *testing.T, bin string, w *world) map[string][]string {
	t.Helper()
	cmd := exec.CommandContext(bounded(t), bin, w.url, w.cluster)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	said := map[string][]string{}
	for line := range bytes.Lines(out) {
		var s struct {
			What string
			Is   json.RawMessage
		}
		if err := json.Unmarshal(line, &s); err != nil {
			t.Fatalf("%v in %s", err, line)
		}
		said[s.What] = append(said[s.What], string(s.Is))
	}
	return said
}

// heard is what the nodes were sent: by text, who handled it.
type heard struct {
	mu       sync.Mutex
	nodes    map[string][]string
	messages map[string]cluster.Msg[note]
	more     chan struct{}
}

func newHeard() *heard {
	return &heard{nodes: map[string][]string{}, messages: map[string]cluster.Msg[note]{}, more: make(chan struct{}, 1)}
}

func (h *heard) add(id string, m *cluster.Msg[note]) {
	h.mu.Lock()
	h.nodes[m.Body.Text] = append(h.nodes[m.Body.Text], id)
	h.messages[m.Body.Text] = *m
	h.mu.Unlock()
	select {
	case h.more <- struct{}{}:
	default:
	}
}

func (h *heard) message(text string) cluster.Msg[note] {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.messages[text]
}

// wait waits until every text was handled by whom it is for, and by nobody else.
func (h *heard) wait(t *testing.T, want map[string]string) {
	t.Helper()
	count := 0
	for _, who := range want {
		count += len(strings.Fields(who))
	}
	for {
		h.mu.Lock()
		got := 0
		for _, who := range h.nodes {
			got += len(who)
		}
		h.mu.Unlock()
		if got >= count {
			break
		}
		receive(t, h.more, "the next message")
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for text, who := range want {
		nodes := slices.Sorted(slices.Values(h.nodes[text]))
		if got := strings.Join(nodes, " "); got != who && (who != "any" || len(nodes) != 1) {
			t.Errorf("%q was handled by %q, want %q", text, got, who)
		}
	}
	if len(h.nodes) != len(want) {
		t.Errorf("handled: %v", h.nodes)
	}
}

// A member without this library is called and seen, but does nothing for the others: messages with a key run
// nevertheless.
func TestMemberWithoutThisLibraryHoldsUpNobody(t *testing.T) {
	w := newWorld(t)
	l := newLedger(t)
	first := w.join(t, "first", l.handle) // it creates the buckets

	nc, js := w.dial(t), w.jetstream(t)
	for subject, says := range map[string]string{"call.node.plain.T0K3N.>": "no-handler", "ping.T0K3N": ""} {
		if _, err := nc.Subscribe("catga."+w.cluster+"."+subject, func(m *nats.Msg) {
			_ = m.RespondMsg(&nats.Msg{Header: nats.Header{"Catga-Call": {says}}})
		}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := js.Publish(bounded(t), "$KV.catga-beats_"+w.cluster+".beat.plain", []byte(`{"token": "T0K3N"}`)); err != nil {
		t.Fatal(err)
	}
	record := fmt.Sprintf(`{"v": 1, "level": 3, "id": "plain", "token": "T0K3N", "state": "alive", "grace_ms": 12000, "refute_ms": 500,
		"forget_s": 60, "started_ms": %d, "kinds": ["plain"]}`, time.Now().UnixMilli())
	if _, err := js.Publish(bounded(t), "$KV.catga_"+w.cluster+".node.plain", []byte(record)); err != nil {
		t.Fatal(err)
	}
	sees(t, first, "the plain member", online("first", "plain"))

	second := w.join(t, "second", l.handle)
	const orders = 40
	for i := range orders {
		order := fmt.Sprint("order-", i)
		if err := second.Send(bounded(t), cluster.Key(order), placed{Order: order}); err != nil {
			t.Fatal(err)
		}
	}
	natstest.Eventually(t, "all are handled", func() bool { return l.all() == orders })
}
