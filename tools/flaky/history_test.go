package main

import (
	"path/filepath"
	"testing"
	"time"
)

func TestHistoryCountsRecentFlakes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "history")
	for _, c := range []struct {
		test      string
		day, want int
	}{{"TestA", 1, 1}, {"TestAB", 1, 1}, {"TestA", 20, 2}, {"TestA", 21, 3}, {"TestA", 51, 2}} {
		got, err := recordFlake(path, failure{pkg: "p", test: c.test}, time.Date(2026, 1, c.day, 0, 0, 0, 0, time.UTC))
		if err != nil || got != c.want {
			t.Errorf("%s on day %d: got %d, %v, want %d", c.test, c.day, got, err, c.want)
		}
	}
}
