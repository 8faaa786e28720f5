package write

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// A message can be deleted once, whichever way the server says that there is none.
func TestDelete(t *testing.T) {
	t.Parallel()
	nc := natstest.Dial(t, natstest.Start(t).URL())
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	for name, storage := range map[string]jetstream.StorageType{"MEMORY": jetstream.MemoryStorage, "FILE": jetstream.FileStorage} {
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name}, Storage: storage, FirstSeq: 10}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if _, err := js.Publish(t.Context(), name, nil); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range []struct {
			seq  uint64
			want bool
		}{{11, true}, {11, false}, {10, true}, {10, false}, {1, false}, {99, false}} {
			if ok, err := Delete(t.Context(), nc, name, c.seq); err != nil || ok != c.want {
				t.Errorf("%s: %d: %v, %v", name, c.seq, ok, err)
			}
		}
	}
}
