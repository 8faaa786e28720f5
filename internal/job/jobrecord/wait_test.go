package jobrecord

import (
	"strconv"
	"testing"
)

func TestWaitersWithoutTimersDoNotGrowTheRecord(t *testing.T) {
	r := Record{State: Waiting}
	writes := 0
	for i := range 1000 {
		var err error
		if r, err = applyOrKeep(r, Await{Waiter: strconv.Itoa(i)}); err == nil {
			writes++
		}
	}
	if writes > 100 || !r.Notes.Awaited {
		t.Errorf("1,000 waiters take %d writes, and Awaited is %t", writes, r.Notes.Awaited)
	}
	if r, _ = applyOrKeep(r, Await{Waiter: "last", Timer: "timer"}); r.Notes.Waiters["last"] != "timer" {
		t.Error("a waiter with a timer is not listed")
	}
}
