package directories

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// The merged result must be the start of the sorted matches, even if the size of its reply cuts one owner short.
func TestMergedResultsHaveNoHoles(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		q := Query{Prefix: "1", Limit: 1 + random.IntN(20)}
		maxBytes := []int{1, 500, maxReplyBytes}[seed%3]

		merged := NewSelection(q)
		var want []Entry
		for _, node := range []string{"a", "b", "c"} {
			own := NewSelection(q)
			for stamp := range int64(100) {
				e := Entry{Key: fmt.Sprint(random.IntN(200)), Stamp: stamp, Node: node, IsUnready: node == "a"}
				own.Add(e)
				if strings.HasPrefix(e.Key, q.Prefix) {
					want = append(want, e)
				}
				if held := len(own.result.Entries); held > 2*q.Limit {
					t.Fatalf("seed %d: the selection holds %d entries, want at most %d", seed, held, 2*q.Limit)
				}
			}
			merged.merge(own.Finish(maxBytes))
		}

		slices.SortFunc(want, compareEntries)
		got := merged.Finish(maxReplyBytes)
		length := q.Limit
		if maxBytes < maxReplyBytes {
			length = max(1, min(length, len(got.Entries)))
		}
		if got.Matches != len(want) || !reflect.DeepEqual(got.Entries, want[:length]) {
			t.Fatalf("seed %d: got %+v, want %d matches that start with %+v", seed, got, len(want), want[:length])
		}
	}
}
