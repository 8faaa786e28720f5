package baseline

import (
	"testing"
	"time"
)

func TestRecordIsWrittenOnlyWhenItMatters(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		stored  Record
		keys    int
		isEmpty bool
		want    bool
	}{
		"no list yet":              {Record{}, 0, true, false},
		"the first list":           {Record{}, 50, false, true},
		"another length":           {Record{50, now}, 60, false, false},
		"about to expire":          {Record{50, now.Add(-refreshAfter)}, 50, false, true},
		"emptied in one step":      {Record{50, now.Add(-refreshAfter)}, 50, true, false},
		"emptied key by key":       {Record{50, now}, 1, true, true},
		"short, with a new writer": {Record{}, 2, false, true},
		"still short":              {Record{1, now.Add(-time.Hour)}, 2, false, false},
	} {
		if got := tt.stored.IsOutdated(tt.keys, tt.isEmpty, now); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
