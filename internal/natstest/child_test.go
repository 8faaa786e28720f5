package natstest_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

type echoSpec struct{ Name string }

func runEcho(spec echoSpec) error {
	for line := range natstest.Input() {
		if line == "fail" {
			return errors.New("failed on request")
		}
		natstest.Report(len(line))
		fmt.Println(line, spec.Name)
	}
	return nil
}

func TestChildExchangesLines(t *testing.T) {
	var lengths []int
	child := natstest.SpawnJSON(t, natstest.Role(echoSpec{"a"}), func(n int) { lengths = append(lengths, n) })
	child.Send("first")
	child.Send("second")
	if got := child.Await("second "); got != "a" {
		t.Errorf("Await = %q, want the name in the spec", got)
	}
	child.CloseInput()
	if err := child.Wait(); err != nil || !slices.Equal(lengths, []int{5, 6}) {
		t.Errorf("Wait = %v after the reports %v", err, lengths)
	}
	if got := child.Next(); got != "first a" {
		t.Errorf("Next = %q, want the line that Await skipped", got)
	}
}

func TestKillHidesNoEarlierFailure(t *testing.T) {
	var stderr strings.Builder
	cmd := natstest.Role(echoSpec{})
	cmd.Stderr = &stderr
	failed := natstest.Spawn(t, cmd)
	failed.Send("fail")
	<-failed.Done()
	failed.Kill()
	if err := failed.Wait(); err == nil || !strings.Contains(stderr.String(), "failed on request") {
		t.Errorf("Wait = %v with the output %q, want the child's error", err, stderr.String())
	}

	healthy := natstest.Spawn(t, natstest.Role(echoSpec{}))
	healthy.Kill()
	if err := healthy.Wait(); err != nil {
		t.Errorf("Wait after Kill = %v", err)
	}
}
