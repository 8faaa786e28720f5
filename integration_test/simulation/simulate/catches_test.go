package main

import (
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"github.com/catga/catga-go/integration_test/simulation/internal/verdict"
)

func TestEveryBugHasACatch(t *testing.T) {
	stored, err := readCatches(locateCatches(repository))
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range bugs {
		if c, exists := stored[b.name]; !exists || !b.isCaughtBy(verdict.Violation{Rule: c.rule}) {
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
	want := catches{bugs[0].name: {17, "order"}}
	all := maps.Clone(want)
	all["removed"] = catch{1, "order"}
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
