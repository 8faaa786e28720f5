package state_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// openLogged opens the store with a log that the test can read between its calls.
func openLogged[T any](t *testing.T, nc *nats.Conn) (*state.Store[T], *bytes.Buffer) {
	t.Helper()
	logs := &bytes.Buffer{}
	s, err := open[T](t, nc, cluster.Config{Log: slog.New(slog.NewTextHandler(logs, nil))})
	if err != nil {
		t.Fatal(err)
	}
	return s, logs
}

func put[T any](t *testing.T, nc *nats.Conn, value T) error {
	t.Helper()
	s, _ := openLogged[T](t, nc)
	_, err := s.Update(t.Context(), "ann", func(v *T) error { *v = value; return nil })
	return err
}

func TestUpdateKeepsWhatItDoesNotChange(t *testing.T) {
	t.Parallel()
	type profile struct {
		Name  string
		Attrs map[string]any
		Items []struct{ N int }
	}
	nc := natstest.Memory(t).Dial(t)
	const stored = `{"Attrs":{"id":1970670598291982290},"Items":[{"N":1,"Tax":2}],"Name":"","Reserved":300}`
	if err := put(t, nc, json.RawMessage(stored)); err != nil {
		t.Fatal(err)
	}
	s, logs := openLogged[profile](t, nc)
	p, err := s.Update(t.Context(), "ann", func(p *profile) error { p.Name = "Ann"; return nil })
	if err != nil || p.Attrs["id"] != int64(1970670598291982290) || strings.Contains(logs.String(), "field=") {
		t.Error(p, err, logs)
	}
	raw, _ := openLogged[json.RawMessage](t, nc)
	if got, err := raw.Get(t.Context(), "ann"); string(got) != strings.Replace(stored, `""`, `"Ann"`, 1) || err != nil {
		t.Errorf("%s, %v", got, err)
	}
	if _, err := s.Update(t.Context(), "ann", func(p *profile) error { p.Items[0].N++; return nil }); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(logs.String(), "Items[].Tax") {
		t.Errorf("the dropped field is not logged: %s", logs)
	}
}

func TestValueThatWouldChangeIsRefused(t *testing.T) {
	t.Parallel()
	nc := natstest.Memory(t).Dial(t)
	var deep any
	for range 10_001 {
		deep = []any{deep}
	}
	contains(t, put(t, nc, struct{ cents int }{1}), "no exported fields")
	contains(t, put(t, nc, struct{ Err error }{&json.SyntaxError{}}), "read back")
	contains(t, put(t, nc, "caf\xe9"), "UTF-8")
	contains(t, put(t, nc, deep), "nested")
	if _, err := accounts(t, nc).Get(t.Context(), "ann"); !errors.Is(err, state.ErrNotFound) {
		t.Error(err)
	}
}

func TestStatusOfABadKey(t *testing.T) {
	t.Parallel()
	s := accounts(t, natstest.Memory(t).Dial(t))
	for _, key := range []string{"", strings.Repeat("x", 2000)} {
		if _, err := s.Get(t.Context(), key); cluster.HTTPStatus(err) != http.StatusBadRequest {
			t.Error(cluster.HTTPStatus(err), err)
		}
	}
}

func TestMistakesWithBy(t *testing.T) {
	t.Parallel()
	s, logs := openLogged[account](t, natstest.Memory(t).Dial(t))
	_, err := s.Update(t.Context(), "ann", pay(1), state.By(&cluster.Msg[entry]{Seq: 1})) // as from a topic
	contains(t, err, "no key")

	for _, call := range []struct {
		fence    uint64
		warnings int
	}{{1, 0}, {2, 0}, {1, 1}} {
		a, err := s.Update(t.Context(), "ann", pay(1), state.By(&cluster.Msg[entry]{Key: "ann", Seq: 1, Fence: call.fence}))
		if a.Cents != 1 || err != nil || strings.Count(logs.String(), "state.By") != call.warnings {
			t.Errorf("fence %d: %v, %v, %s", call.fence, a, err, logs)
		}
	}

	// A Delete that found nothing is not applied again when its message is redelivered.
	for fence := range uint64(2) {
		if err := s.Delete(t.Context(), "bob", state.By(&cluster.Msg[entry]{Key: "bob", Seq: 2, Fence: 3 + fence})); err != nil {
			t.Fatal(err)
		}
		if a, err := s.Update(t.Context(), "bob", pay(1)); a.Cents != int(fence)+1 || err != nil {
			t.Error(a, err)
		}
	}
}

func TestMovedValueReportsItsUnknownFields(t *testing.T) {
	type ticket struct{ User string }
	type seats = map[string]ticket
	for name, c := range map[string]struct {
		change func(seats)
		warns  bool
	}{
		"move":          {func(s seats) { s["c"] = s["a"]; delete(s, "a") }, true},
		"move and edit": {func(s seats) { s["c"] = ticket{"Ann"}; delete(s, "a") }, true},
		"swap":          {func(s seats) { s["a"], s["b"] = s["b"], s["a"] }, true},
		"edit":          {func(s seats) { s["a"], s["b"], s["c"] = ticket{"x"}, ticket{"y"}, ticket{"z"} }, false},
		"delete":        {func(s seats) { s["b"] = ticket{"x"}; delete(s, "a") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				nc := natstest.Memory(t).Dial(t)
				newer, _ := openLogged[map[string]string](t, nc)
				noError(t, setAll(t, newer, map[string]map[string]string{"a": {"User": "ann", "Phone": "1"}, "b": {"User": "bob"}}))

				older, logs := openLogged[ticket](t, nc)
				_, err := older.UpdateMany(t.Context(), []string{"a", "b", "c"}, func(s seats) error { c.change(s); return nil })
				noError(t, err)
				if got := strings.Contains(logs.String(), "field=Phone"); got != c.warns {
					t.Errorf("warned = %v, want %v: %s", got, c.warns, logs)
				}
			})
		})
	}
}
