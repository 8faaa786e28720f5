package request

import (
	"testing"

	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/routing/internal/handler"
)

// A message from a lane that outlasts its batch holds a handler slot, but no RPC.
func TestAMessageFromALaneKeepsTheServerBusy(t *testing.T) {
	r := handler.New(handler.Kind{Name: "webhook", Lanes: &flow.Limits{}})
	s := &Server{kinds: map[string]*kind{r.Name: {Runner: r}}}
	if !r.TryAcquireSlot(handler.Work) || s.isIdle() {
		t.Error("Drain would not wait for the handler")
	}
	if r.ReleaseSlot(handler.Work); !s.isIdle() {
		t.Error("Drain would wait although no handler is running")
	}
}
