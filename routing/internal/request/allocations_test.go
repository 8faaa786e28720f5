//go:build unix

package request

import (
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// TestAllocations counts what a call allocates, on both sides together.
func TestAllocations(t *testing.T) {
	url := natstest.Start(t).URL()
	serve(t, dial(t, url), a1, 9, func(string) error { return nil })
	c := caller(t, dial(t, url), viewOf(a1))
	pick := to(a1)
	n := testing.AllocsPerRun(2000, func() {
		if _, err := c.Call(t.Context(), pick, Request{Kind: "k"}); err != nil {
			t.Fatal(err)
		}
	})
	t.Logf("%v allocations", n)
	if n > 17 {
		t.Errorf("%v allocations, 17 at most", n)
	}
}
