package clustertest_test

import (
	"testing"
	"time"

	"github.com/catga/catga-go/clustertest"
)

// A node must not take a recent date for real time, in which it waits for a timer of the kernel.
func TestFakeTimeCanSkipToAnyDate(t *testing.T) {
	today := time.Now().Round(0)
	clustertest.FakeTime(t, func(t *testing.T) {
		time.Sleep(time.Until(today)) // Tests of schedules choose their date in this way.
		node := clustertest.New(t).Node("a", nil)

		time.Sleep(time.Minute) // Several leases pass.
		if status := node.Status(); !status.Ready {
			t.Errorf("Status() = %+v, want a ready node", status)
		}
	})
}
