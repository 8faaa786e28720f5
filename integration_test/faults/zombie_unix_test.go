//go:build long && unix

package faults_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// The processes of three nodes hang, and the others mark them as dead. New
// processes take over their names and run calls and at-most-once messages. Then
// the old processes wake up, with requests that have waited in their connections.
// Each job still runs once.
func TestProcessesThatWakeUpRunNothingTwice(t *testing.T) {
	t.Parallel()
	url := memory(t)
	shop := join(t, url, "shop", nil)
	payers := func(n int) {
		t.Helper()
		must(t, shop.Wait(t.Context(), func(v cluster.View) bool { return len(v.Handlers("job")) == n }))
	}
	names := []string{"payer-a", "payer-b", "payer-c"}
	var ran runs
	var old []*natstest.Child
	for _, name := range names {
		old = append(old, startNode(t, url, name, &ran))
	}
	payers(len(names))
	for _, p := range old {
		p.Pause()
	}
	payers(0)
	for _, name := range names {
		startNode(t, url, name, &ran)
	}
	payers(len(names))

	const each = 50
	jobs := 0
	for _, name := range names {
		for range each {
			_, err := cluster.Call(t.Context(), shop, cluster.To(name), job{ID: fmt.Sprint("job-", jobs)})
			must(t, err)
			must(t, shop.Send(t.Context(), cluster.To(name), job{ID: fmt.Sprint("job-", jobs+1)}, cluster.AtMostOnce()))
			jobs += 2
		}
	}
	await(t, "all jobs have run", func() bool { return ran.atLeast(1, "job", jobs) == jobs })
	for _, p := range old {
		p.Resume()
	}
	within(3*time.Second, func() bool { return ran.atLeast(2, "job", jobs) > 0 })
	if twice := ran.atLeast(2, "job", jobs); twice > 0 {
		natstest.Violationf(t, "%d of %d jobs ran twice", twice, jobs)
	}
}
