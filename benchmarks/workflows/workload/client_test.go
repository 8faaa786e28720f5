package workload

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

// fakeEngine computes the result of a workflow from its ID and its signal.
type fakeEngine struct {
	probe   *Probe
	signals sync.Map
	result  func(id, value string) string
}

func (e *fakeEngine) Start(_ context.Context, id string) (Result, error) {
	e.probe.MarkWaiting(id)
	return func(context.Context) (string, error) {
		value, _ := e.signals.Load(id)
		return e.result(id, value.(string)), nil
	}, nil
}

func (e *fakeEngine) Signal(_ context.Context, id, value string) error {
	e.signals.Store(id, value)
	e.probe.MarkResumed(id)
	return nil
}

func (*fakeEngine) Close() {}

func TestResultsAreVerified(t *testing.T) {
	for name, result := range map[string]func(id, value string) string{
		"correct":      func(id, value string) string { return id + " reserve ask " + value },
		"skipped step": func(id, value string) string { return id + " reserve " + value },
		"lost value":   func(id, _ string) string { return id + " reserve ask " },
	} {
		for _, sequential := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				var c client
				c.engine = &fakeEngine{probe: &c.probe, result: result}
				_, err := c.measure(t.Context(), Request{Workflows: 3, Sequential: sequential})
				if name == "correct" && err != nil || name != "correct" && (err == nil || !strings.Contains(err.Error(), "instead of")) {
					t.Errorf("%s, sequential %v: the error is %v", name, sequential, err)
				}
			})
		}
	}
}
