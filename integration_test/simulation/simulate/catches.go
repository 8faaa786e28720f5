package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const catchesHeader = "# The seed that has caught each planted bug. `simulate planted -update` writes this file.\n" +
	"# bug, seed, broken rule\n"

// catch records a run in which a planted bug has broken a rule.
type catch struct {
	seed uint64 // For a bug with a saved program, it counts the interleavings from 1.
	rule string
}

// catches maps the name of a planted bug to its catch.
type catches map[string]catch

func locateCatches(root string) string {
	return filepath.Join(locateSimulation(root), "simulate", "catches.txt")
}

func readCatches(path string) (catches, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	all := catches{}
	for line := range strings.Lines(string(data)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var name string
		var c catch
		if _, err := fmt.Sscan(line, &name, &c.seed, &c.rule); err != nil {
			return nil, fmt.Errorf("%s has the invalid line %q: %w", path, line, err)
		}
		all[name] = c
	}
	return all, nil
}

// write stores the catches of the bugs that still exist.
func (all catches) write(path string) error {
	text := []byte(catchesHeader)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if slices.ContainsFunc(bugs, func(b bug) bool { return b.name == name }) {
			c := all[name]
			text = fmt.Appendf(text, "%-34s %2d %s\n", name, c.seed, c.rule)
		}
	}
	return os.WriteFile(path, text, 0o644)
}

// orderSeeds returns the seeds from 1 to last, after the stored one. A stored seed of 0 means that there is none.
func orderSeeds(stored, last uint64) (seeds []uint64) {
	if stored != 0 {
		seeds = append(seeds, stored)
	}
	for seed := uint64(1); seed <= last; seed++ {
		if seed != stored {
			seeds = append(seeds, seed)
		}
	}
	return seeds
}
