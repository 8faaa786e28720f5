//go:build long

package jobs_test

import (
	"bufio"
	"encoding/json"
	"os"
	"slices"
	"testing"
)

// history is what the workers have done for a job.
type history struct {
	ran map[string]int      // how often each step began
	got map[string][]string // the different results that it has returned
}

// read returns what was done for each job.
func read(t *testing.T, world string) map[string]*history {
	t.Helper()
	f, err := os.Open(world)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	all := map[string]*history{}
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		var d deed
		if err := json.Unmarshal(lines.Bytes(), &d); err != nil {
			t.Fatalf("%s: %v", lines.Text(), err)
		}
		h := all[d.Job]
		if h == nil {
			h = &history{map[string]int{}, map[string][]string{}}
			all[d.Job] = h
		}
		if d.Ran != "" {
			h.ran[d.Step]++
		} else if !slices.Contains(h.got[d.Step], d.Got) {
			h.got[d.Step] = append(h.got[d.Step], d.Got)
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return all
}
