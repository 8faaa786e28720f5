package packedjob

import (
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

func TestWaitingStartHoldsOnlyTheLaterStartsOfItsJob(t *testing.T) {
	start := func(letter string) []byte {
		return Wrap(strings.Repeat(letter, keyLen), []byte("{}"), []byte(`{"kind":"mail"}`))
	}
	b := Barriers{}
	b.Add("work", start("a"), jobrecord.ErrNotStopped)

	if err := b.Check("work", start("a")); !IsWaiting(err) {
		t.Errorf("Check(the same job) = %v, want it to wait", err)
	}
	for _, other := range [][]byte{start("b"), []byte(`{"kind":"mail"}`)} {
		if err := b.Check("work", other); err != nil {
			t.Errorf("Check(%s) = %v, want nil", other, err)
		}
	}
}
