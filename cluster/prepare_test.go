package cluster

import (
	"errors"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// The registry may register the node anew while Close runs. That opens nothing again.
func TestNothingIsOpenedAfterClose(t *testing.T) {
	n, err := New(natstest.Memory(t).Dial(t), Config{Cluster: "test", Node: "n"})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(n.Join(t.Context()), n.Close()); err != nil {
		t.Fatal(err)
	}
	if err := n.prepareIncarnation(t.Context(), "token"); !errors.Is(err, ErrClosed) {
		t.Errorf("it is prepared for messages: %v", err)
	}
	if err := n.router.Check(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("the router is open: %v", err)
	}
}
