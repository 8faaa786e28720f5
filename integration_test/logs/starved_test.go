//go:build long

package logs_test

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/internal/natstest"
)

// The log warns only when starvation begins, so its continuation must be a finding.
func TestLastingStarvationIsAFinding(t *testing.T) {
	natstest.Slow(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var j journal
	url := natstest.Start(t).URL()
	p := &process{name: "n1", env: []string{"NATS_URL=" + url}}
	p.launch(t, &j)
	p.await(t, &j, p.ready, "started")
	observer, err := cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "logs"})
	must(err)
	defer observer.Close()
	must(observer.Observe(t.Context()))

	for range 4 {
		p.signal(t, syscall.SIGSTOP)
		time.Sleep(2 * time.Second) // This is too short for a verdict of the failure detector.
		p.signal(t, syscall.SIGCONT)
		time.Sleep(time.Second) // The process runs between its pauses.
	}
	natstest.Eventually(t, "the finding", func() bool {
		s, err := dashboard.Inspect(observer).State(t.Context())
		must(err)
		s.Complete(0)
		return slices.ContainsFunc(s.Findings, func(f dashboard.Finding) bool { return f.Code == "node_starved" && f.Node == p.name })
	})
	p.stop(t, &j, syscall.SIGTERM)
}
