package presence

import (
	"testing"

	"github.com/catga/catga-go/cluster"
)

// Whatever a copy has received, the owner's snapshot makes it exact again.
func FuzzMessages(f *testing.F) {
	f.Add([]byte(`{"after":4,"changes":[{"id":5,"key":"a","value":1},{"id":2}]}`))
	f.Add([]byte(`{"seq":9,"entries":[{"id":5,"key":"a","value":1}]}`))

	f.Fuzz(func(t *testing.T, data []byte) {
		r := newReplica(newTable(func(cluster.EventKind, *item[int]) {}), "a")
		if b, err := decodeBatch(data); err == nil {
			r.applyOrDefer(b.After, b.Oldest, toItems(b.Changes))
		}
		if p, err := decodePage(data, pageRequest{From: r.seq + 1}); err == nil {
			r.applyBacklog(r.seq+1, p, toItems(p.Changes))
		}
		if p, err := decodePage(data, r.beginSnapshot()); err == nil {
			r.applyBatch(p.Seq, nil)
			r.applyPage(p, toItems(p.Entries))
		}

		r.beginSnapshot()
		r.applyPage(page{}, nil)
		if got := r.table.list(""); len(got) > 0 || r.seq != 0 || r.hasGap() {
			t.Errorf("got the entries %v at change %d, want an empty copy", got, r.seq)
		}
	})
}
