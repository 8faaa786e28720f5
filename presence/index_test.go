package presence

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestIndexEqualsASortedSet(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var x index[string]
	set := map[string]bool{}

	// The second pass removes every key again. The last two refill a range whose leaves have vanished.
	lowest := make([]int, 1000)
	for i := range lowest {
		lowest[i] = i
	}
	for step, n := range slices.Concat(random.Perm(3000), random.Perm(3000), random.Perm(1500), lowest, random.Perm(1000)) {
		key := fmt.Sprintf("%04d", n)
		if set[key] {
			x.delete(key)
			delete(set, key)
		} else {
			x.insert(key, key)
			set[key] = true
		}
		if step%50 != 49 {
			continue
		}

		prefix := key[:random.IntN(len(key)+1)]
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(set)), func(k string) bool { return !strings.HasPrefix(k, prefix) })
		if got := slices.Collect(x.withPrefix(prefix)); !slices.Equal(got, want) {
			t.Fatalf("withPrefix(%q) = %v, want %v", prefix, got, want)
		}
	}
}
