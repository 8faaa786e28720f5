package isolation

import (
	"reflect"
	"sync"
	"testing"
)

func TestFieldWithAnotherNameOrTypeIsNotRead(t *testing.T) {
	guarded := reflect.ValueOf(&struct {
		mu    sync.Mutex
		count int
		text  string
	}{count: 7, text: "7"})

	for name, want := range map[string]int{"count": 7, "text": 0, "missing": 0} {
		if got := readLocked[int](guarded, name); got != want {
			t.Errorf("readLocked[int](%q) = %d, want %d", name, got, want)
		}
	}
}
