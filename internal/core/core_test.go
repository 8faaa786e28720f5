package core_test

import (
	"testing"

	"github.com/catga/catga-go/internal/core"
)

func TestValuesBelongToOneNodeAndType(t *testing.T) {
	var a, b core.Holder
	newInt := func() *int { return new(int) }
	*core.Get(&a, newInt) = 7
	if got := *core.Get(&a, newInt); got != 7 {
		t.Errorf("the same node has the value %d, want 7", got)
	}
	if got := *core.Get(&b, newInt); got != 0 {
		t.Errorf("another node has the value %d, want 0", got)
	}
	if got := core.Get(&a, func() string { return "new" }); got != "new" {
		t.Errorf("another type has the value %q, want a new one", got)
	}
}
