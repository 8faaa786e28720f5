//go:build long

package released_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// An observer of protocol level 0 looks for the dispatchers with another hash than the current workers use.
func TestReleasedObserverReachesTheDispatchers(t *testing.T) {
	natstest.Slow(t)
	natstest.Scenario(t)
	t.Parallel()
	observer := must(t, func() (string, error) { return fifth.build("testdata/observer") })
	url := natstest.Start(t).URL()
	var n *cluster.Node
	for _, id := range []string{"a", "b", "c"} {
		n = must(t, func() (*cluster.Node, error) {
			return cluster.New(natstest.Dial(t, url), cluster.Config{Cluster: "shop", Node: id})
		})
		defer n.Close()
		n.HandleRaw("sync", func(context.Context, *cluster.Msg[cluster.Raw]) (cluster.Raw, error) { return cluster.Raw{}, nil })
		if err := errors.Join(n.Join(bounded(t)), n.PauseKind(bounded(t), "sync")); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 32 {
		if err := n.Send(bounded(t), cluster.Key(fmt.Sprint("k", i)), cluster.Raw{Name: "sync"}); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.CommandContext(bounded(t), observer, url).CombinedOutput(); err != nil || string(out) != "32" {
		t.Errorf("the observer lists %s of 32 messages: %v", out, err)
	}
}
