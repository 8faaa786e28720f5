package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/natstest/testbed"
)

// loseRequests leaves all further requests of a node unanswered while it stays connected, as a lost quorum does.
func (f *fleet) loseRequests(link *testbed.Link) {
	f.server.SetTrap(testbed.Trap{
		Link: link, Effect: testbed.LoseRequest,
		Match:    func(testbed.Publish) bool { return true },
		OnStrike: func(*testbed.Link, testbed.Publish) { f.loseRequests(link) },
	})
}

func TestLastNodeKeepsItsExitCodeWithAShortDeadline(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		f.must(f.keeper.Send(f.Context(), cluster.All(), postcard{}))
		f.pass(2 * time.Second)
		f.loseRequests(f.keeper.link)

		ctx, cancel := context.WithTimeout(f.Context(), 7*time.Second)
		defer cancel()
		if err := f.keeper.Leave(ctx); err != nil {
			f.Fatalf("Leave() = %v, want only a warning", err)
		}
		f.log.Await(f, "the last node has left")
	})
}
