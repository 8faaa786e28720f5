package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"
)

// historyDays is how long a flaky run counts against its test.
const historyDays = 30

// recordFlake appends a flaky test to the history file, and returns how often it was flaky in the last historyDays,
// including this time. Each line of the file has a date, a package and a test.
func recordFlake(path string, f failure, now time.Time) (int, error) {
	history, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	name := f.pkg + " " + f.test
	oldest := now.AddDate(0, 0, -historyDays).Format(time.DateOnly)
	times := 1
	for line := range strings.Lines(string(history)) {
		date, test, _ := strings.Cut(strings.TrimSpace(line), " ")
		if test == name && date >= oldest {
			times++
		}
	}
	return times, appendFile(path, now.Format(time.DateOnly)+" "+name+"\n")
}

// describeRepetition records a flaky test in the file FLAKY_HISTORY, and returns a line for the report if it was there
// already.
func describeRepetition(f failure) string {
	path := os.Getenv("FLAKY_HISTORY")
	if path == "" {
		return ""
	}
	times, err := recordFlake(path, f, time.Now())
	switch {
	case err != nil:
		return fmt.Sprintf("cannot update the history of flaky tests: %v\n", err)
	case times > 1:
		return fmt.Sprintf("=== REPEATEDLY FLAKY, %d times in %d days: %s %s\n", times, historyDays, f.pkg, f.test)
	}
	return ""
}
