package growth

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natstest"
)

// controls are operations with a known outcome. TestMain adds them in client processes too.
var controls = []operation{
	{name: "linear", size: 50, unit: "items", run: measurePublishes(func(size int) int { return 10 * size })},
	{name: "quadratic", size: 50, unit: "items", run: measurePublishes(func(size int) int { return size * size })},
	{name: "wrong", size: 50, unit: "items", run: func(_ context.Context, t *trial) error {
		return errors.Join(t.measure(func() error { return nil }), newChecklist(t.size).verify())
	}},
}

// measurePublishes publishes 1,000 messages during the setup, and count(size) messages during the measurement.
func measurePublishes(count func(size int) int) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		node, err := t.newNode(ctx, "")
		if err != nil {
			return err
		}
		publish := func() error { return node.Conn().Publish("control", nil) }
		if err := repeat(1000, publish); err != nil {
			return err
		}
		return t.measure(func() error { return repeat(count(t.size), publish) })
	}
}

func TestMain(m *testing.M) {
	operations = append(operations, controls...)
	bench.RunRole()
	m.Run()
}

// TestEveryOperation runs each operation at a tiny size. The ratios mean nothing, but every result is verified.
func TestEveryOperation(t *testing.T) {
	natstest.Scenario(t)
	for _, op := range operations[:len(operations)-len(controls)] {
		t.Run(op.name, func(t *testing.T) {
			s := &Suite{scale: 0.002, timeout: time.Minute}
			if op.waitsMinutes {
				natstest.Slow(t)
				s.timeout = 5 * time.Minute
			}
			t.Parallel()
			out := bench.NewPrinter(io.Discard, true)
			if err := s.Run(t.Context(), out, bench.Options{Cases: []string{op.name}}); err != nil {
				t.Fatal(err)
			}
			results := out.Results()
			if len(results) != 1 {
				t.Fatalf("got %d results, want 1", len(results))
			}
			r := results[0]
			if r.Note == "" || r.Ours <= 0 || r.Growth.Of == "" || r.Growth.Large != op.sizeFactor()*r.Growth.Small {
				t.Errorf("incomplete result: %+v, %+v", r, r.Growth)
			}
		})
	}
}

func TestControls(t *testing.T) {
	natstest.Scenario(t)
	s := &Suite{scale: 1, timeout: time.Minute}
	var table bytes.Buffer
	out := bench.NewPrinter(&table, false)
	err := s.Run(t.Context(), out, bench.Options{Cases: []string{"linear", "quadratic", "wrong"}})
	if err == nil || !strings.Contains(err.Error(), "wrong with 5 items: verification: 5 of 5 items are missing") {
		t.Errorf("got error %v, want the failed verification", err)
	}
	results := out.Results()
	if len(results) != 2 {
		t.Fatalf("got %d results, want 2", len(results))
	}
	for i, want := range []float64{10, 100} {
		if messages := results[i].Growth.Figures[2]; messages.Ratio != want {
			t.Errorf("%s: got %+v, want the ratio %v", results[i].Case, messages, want)
		}
	}
	if err := bench.Check(results[:1], s.Targets()); err != nil {
		t.Errorf("linear cost misses the target: %v", err)
	}
	if bench.Check(results[1:], s.Targets()) == nil {
		t.Error("quadratic cost meets the target")
	}
	if !strings.Contains(table.String(), "100.0x    2500") {
		t.Errorf("the table lacks the quadratic traffic:\n%s", &table)
	}
}
