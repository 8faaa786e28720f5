package census_test

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"github.com/catga/catga-go/internal/job/census"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const span = 60

func randomSet(random *rand.Rand) (census.Set, map[uint64]bool) {
	var ranges []census.Range
	members := map[uint64]bool{}
	for range random.IntN(8) {
		low := 1 + random.Uint64N(span-10)
		high := low + random.Uint64N(10)
		ranges = append(ranges, census.Range{Low: low, High: high})
		for seq := low; seq <= high; seq++ {
			members[seq] = true
		}
	}
	return census.NewSet(ranges), members
}

func TestSetAgreesWithAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		a, inA := randomSet(random)
		b, inB := randomSet(random)
		c, inC := randomSet(random)
		got := a.Union(b).Without(c)

		var want []uint64
		for seq := range uint64(span + 1) {
			isMember := (inA[seq] || inB[seq]) && !inC[seq]
			if isMember {
				want = append(want, seq)
			}
			if got.Contains(seq) != isMember {
				t.Fatalf("%v.Contains(%d) = %v, want %v", got, seq, !isMember, isMember)
			}
		}
		if all := got.ListFrom(0, span); !slices.Equal(all, want) {
			t.Fatalf("%v and %v without %v = %v, want %v", a, b, c, all, want)
		}
		if newest := got.ListFrom(got.FindNewest(5), span); !slices.Equal(newest, want[max(len(want)-5, 0):]) {
			t.Fatalf("the newest five of %v are %v", want, newest)
		}

		stored := census.Census{Through: span, Listed: got}
		if decoded := census.Decode(stored.Encode(), span+1); !reflect.DeepEqual(decoded, stored) {
			t.Fatalf("%v is decoded as %v", stored, decoded)
		}
	}
}

func TestExcludes(t *testing.T) {
	c := census.Census{Through: 10, Listed: census.Set{{Low: 3, High: 4}}}
	for revision, want := range map[uint64]bool{0: false, 2: true, 3: false, 4: false, 5: true, 10: true, 11: false} {
		if got := c.Excludes(revision); got != want {
			t.Errorf("Excludes(%d) = %v, want %v", revision, got, want)
		}
	}
}

// The sequences that follow an entry belong to other jobs if the bucket was cut short.
func TestCensusKnowsNothingBeyondItself(t *testing.T) {
	stored := census.Census{Through: 10}
	if c := census.Decode(stored.Encode(), 10); c.Excludes(1) {
		t.Errorf("Decode() = %v, want a census that excludes nothing", c)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add((&census.Census{Through: 900, Listed: census.Set{{Low: 1, High: 1}, {Low: 7, High: 800}}}).Encode())
	f.Add([]byte{1, 9, 5})
	f.Add([]byte{2, 9})
	f.Fuzz(func(t *testing.T, data []byte) {
		c := census.Decode(data, 1<<40)
		previous := uint64(0)
		for _, r := range c.Listed {
			if r.Low <= previous || r.High < r.Low || r.High > c.Through {
				t.Fatalf("Decode() = %v, want ascending ranges up to Through", c)
			}
			previous = r.High
		}
	})
}
