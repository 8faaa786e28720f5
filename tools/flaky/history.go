package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A test is blocked once it has needed a rerun maxFlakes times within windowDays.
const (
	maxFlakes  = 3
	windowDays = 30
)

// fixPrefix begins the line of a commit message that declares a flaky test fixed. A change to the test's source would be
// the wrong signal: the fix is often in the library or in a helper, and most edits of a test fix nothing.
const fixPrefix = "Deflakes: "

// testID names a top-level test.
type testID struct{ pkg, test string }

func (id testID) String() string { return id.pkg + " " + id.test }

// flake is one occasion on which a test needed a rerun.
type flake struct {
	id    testID
	day   time.Time
	fixes int // the number of commits that had declared the test fixed
}

// history holds the flakes of all checkouts on this machine, and the fixes that this checkout has. A flake counts only
// against code with the same number of fixes, so a fix clears the count on exactly the branches that contain it.
type history struct {
	flakes []flake
	fixes  map[testID]int
}

// parseFlakes reads lines of a date, a package, a test and the number of fixes, which is 0 if it is missing.
func parseFlakes(text string) ([]flake, error) {
	var flakes []flake
	for line := range strings.Lines(text) {
		fields := append(strings.Fields(line), "0")
		if len(fields) < 4 {
			return nil, fmt.Errorf("line %q is incomplete", line)
		}
		day, dayErr := time.Parse(time.DateOnly, fields[0])
		fixes, fixesErr := strconv.Atoi(fields[3])
		if err := errors.Join(dayErr, fixesErr); err != nil {
			return nil, fmt.Errorf("line %q: %w", line, err)
		}
		flakes = append(flakes, flake{testID{fields[1], fields[2]}, day, fixes})
	}
	return flakes, nil
}

// countFixes counts the declarations in commit messages.
func countFixes(messages string) map[testID]int {
	fixes := map[testID]int{}
	for line := range strings.Lines(messages) {
		rest, ok := strings.CutPrefix(line, fixPrefix)
		if fields := strings.Fields(rest); ok && len(fields) == 2 {
			fixes[testID{fields[0], fields[1]}]++
		}
	}
	return fixes
}

// isBlocked reports whether the test has had maxFlakes in any window since its latest fix. Waiting does not lift a block.
func (h history) isBlocked(id testID) bool {
	var days []time.Time
	for _, f := range h.flakes {
		if f.id == id && f.fixes == h.fixes[id] {
			days = append(days, f.day)
		}
	}
	slices.SortFunc(days, time.Time.Compare)
	for last := maxFlakes - 1; last < len(days); last++ {
		if first := days[last-maxFlakes+1]; !days[last].After(first.AddDate(0, 0, windowDays)) {
			return true
		}
	}
	return false
}

func loadHistory(path string) (history, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return history{}, err
	}
	flakes, err := parseFlakes(string(text))
	if err != nil {
		return history{}, fmt.Errorf("read %s: %w: correct or delete that line", path, err)
	}
	messages, err := exec.Command("git", "log", "--format=%B", "--grep=^"+fixPrefix).Output()
	if err != nil {
		return history{}, fmt.Errorf("find the fixes of flaky tests with git log: %w", err)
	}
	return history{flakes, countFixes(string(messages))}, nil
}

// updateHistory appends the flaky tests of a run to the file, and returns an error if a test that ran is blocked, even if
// it passed this time. A test that no longer exists therefore blocks nothing. An empty path turns the history off.
func updateHistory(path string, ran, flaky []testID, now time.Time) error {
	if path == "" {
		return nil
	}
	h, err := loadHistory(path)
	if err != nil {
		return err
	}
	for _, id := range flaky {
		f := flake{id, now.UTC().Truncate(24 * time.Hour), h.fixes[id]}
		h.flakes = append(h.flakes, f)
		if err := appendFile(path, fmt.Sprintln(f.day.Format(time.DateOnly), id, f.fixes)); err != nil {
			return err
		}
	}
	var errs []error
	reported := map[testID]bool{}
	for _, id := range ran {
		if !reported[id] && h.isBlocked(id) {
			reported[id] = true
			errs = append(errs, fmt.Errorf("%s is blocked, because it has needed a rerun %d times in %d days (see %s): "+
				"fix the cause, and put this line into the commit message:\n%s%s", id.test, maxFlakes, windowDays, path, fixPrefix, id))
		}
	}
	return errors.Join(errs...)
}
