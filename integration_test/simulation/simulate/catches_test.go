package main

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

// An outdated fingerprint passes, because `simulate planted -changed` runs its bug.
func TestEveryBugHasACatch(t *testing.T) {
	stored, err := readCatches(locateCatches(repository))
	if err != nil {
		t.Fatal(err)
	}
	f, err := newFingerprinter(repository)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range bugs {
		c := stored[b.name]
		if _, exists := f.findRule(c.rule); !exists || !b.isCaughtBy(verdict.Violation{Rule: c.rule}) {
			t.Errorf("catches.txt has no seed and rule that catch %s: run `simulate planted -update %[1]s`", b.name)
		}
		delete(stored, b.name)
	}
	for name := range stored {
		t.Errorf("the planted bug %s does not exist: remove it from catches.txt", name)
	}
}

func TestCatchesOfExistingBugsAreStored(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catches.txt")
	want := catches{bugs[0].name: {17, "order", "0123456789ab"}}
	all := maps.Clone(want)
	all["removed"] = catch{1, "order", "0123456789ab"}
	if err := all.write(path); err != nil {
		t.Fatal(err)
	}
	if got, err := readCatches(path); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v and the error %v, want %v", got, err, want)
	}
}

func TestStoredSeedRunsFirst(t *testing.T) {
	for stored, want := range map[uint64][]uint64{0: {1, 2, 3}, 2: {2, 1, 3}, 9: {9, 1, 2, 3}} {
		if got := orderSeeds(stored, 3); !slices.Equal(got, want) {
			t.Errorf("with the stored seed %d, the seeds are %v, want %v", stored, got, want)
		}
	}
}

func TestOnlyARelevantChangeSelectsABug(t *testing.T) {
	const product = "package p\nfunc pop() int { return 1 }\nfunc push() int { return 2 }\n"
	const checker = `package simulation
const lost = "lost"
const grace = 3
var rules = []rule{
	{lost, "page", "guarantee", (*checker).checkLoss},
	{"lost-order", "page", "guarantee", func(k *checker) { k.fail(4) }},
}
func (k *checker) checkLoss() { k.fail(addGrace(5)) }
func addGrace(n int) int { return n + grace }
`
	for name, test := range map[string]struct {
		old, new   string
		isSelected bool
	}{
		"its function":         {"return 1", "return 0", true},
		"its definition":       {"return 6", "return 0", true},
		"its rule":             {"(5)", "(0)", true},
		"a helper of its rule": {"n + grace", "n - grace", true},
		"a constant":           {"grace = 3", "grace = 0", true},
		"its rule is removed":  {`= "lost"`, `= "gone"`, true},
		"another function":     {"return 2", "return 0", false},
		"another rule":         {"(4)", "(0)", false},
		"comments and layout":  {"{ return", "{\n// why\nreturn", false},
	} {
		h := &hunter{session: &session{root: t.TempDir()}}
		load := func(edit *strings.Replacer) bug {
			writeFile(t, filepath.Join(h.root, "p", "p.go"), edit.Replace(product))
			writeFile(t, filepath.Join(locateSimulation(h.root), "rules_test.go"), edit.Replace(checker))
			var err error
			if h.fingerprints, err = newFingerprinter(h.root); err != nil {
				t.Fatal(err)
			}
			return bug{name: "b", under: "p", function: "pop", new: edit.Replace("if $on { return 6 }")}
		}
		h.catches = catches{}
		if err := h.recordCatch(load(strings.NewReplacer()), 1, []string{"lost-after-fault"}); err != nil {
			t.Fatal(err)
		}
		selected, err := h.selectChanged([]bug{load(strings.NewReplacer(test.old, test.new))})
		if err != nil || (len(selected) > 0) != test.isSelected {
			t.Errorf("%s: %d bugs are selected (%v)", name, len(selected), err)
		}
	}
}
