package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"time"
)

// event is described in the test's journal.
type event struct {
	Text      string    `json:",omitempty"`
	Operation string    `json:",omitempty"`
	ID        string    `json:",omitempty"`
	Counter   int       `json:",omitempty"`
	Detail    string    `json:",omitempty"`
	Began     time.Time `json:",omitzero"`
}

func report(e event) {
	_ = json.NewEncoder(os.Stdout).Encode(e) // It fails only if the test has exited.
}

func reportf(format string, args ...any) {
	report(event{Text: fmt.Sprintf(format, args...)})
}

func reportRun(operation, id string) {
	report(event{Operation: operation, ID: id, Began: time.Now()})
}

// logReporter reports warnings and errors. Other log lines are only details, which are not compared.
type logReporter struct{}

func (logReporter) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }
func (l logReporter) WithAttrs([]slog.Attr) slog.Handler             { return l }
func (l logReporter) WithGroup(string) slog.Handler                  { return l }

func (logReporter) Handle(_ context.Context, r slog.Record) error {
	var e event
	if r.Level >= slog.LevelWarn {
		e.Text = fmt.Sprint(r.Level, " ", r.Message)
	} else {
		e.Detail = r.Message
	}

	for attr := range r.Attrs {
		e.Detail += " " + attr.String()
		switch {
		case attr.Key == "kind":
			e.Operation = attr.Value.String()
		case attr.Key == "err" && r.Message == "NATS reports an error": // That message alone could mean anything.
			e.Text += ": " + attr.Value.String()
		}
	}
	report(e)
	return nil
}

// reportStalls measures, independently of Catga, whether the machine keeps this process from running.
func reportStalls() {
	const interval, tolerance = 50 * time.Millisecond, 200 * time.Millisecond
	last := time.Now()
	for range time.Tick(interval) {
		now := time.Now()
		if delay := now.Sub(last) - interval; delay > tolerance {
			report(event{Text: "stalled", Detail: delay.String()})
		}
		last = now
	}
}
