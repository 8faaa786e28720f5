package queue

import (
	"strings"
	"testing"
	"time"
)

func TestWindowWants(t *testing.T) {
	for _, c := range []struct {
		what                string
		places, asked, busy int
		want                int
	}{
		{"nothing runs", 16, 0, 0, 16},
		{"some run", 16, 0, 15, 1},
		{"all run", 16, 0, 16, 0},
		{"more run than may", 16, 0, 17, 0},
		{"all are on their way", 16, 16, 0, 0},
		{"few places are free, and others are asked for", 16, 4, 5, 0},
		{"half of them is free", 16, 4, 4, 8},
		{"one place", 1, 0, 0, 1},
		{"one place, and its message is on its way", 1, 1, 0, 0},
	} {
		w := pullWindow{slots: c.places, outstanding: c.asked}
		if n := w.nextBatchSize(c.busy); n != c.want {
			t.Errorf("%s: it wants %d, want %d", c.what, n, c.want)
		}
	}
}

func TestWindowLosesRequests(t *testing.T) {
	now := time.Now()
	w := pullWindow{slots: 8, inbox: "_INBOX.x."}
	w.abandonRequests()
	first, second := w.addRequest(3, now), w.addRequest(5, now)
	if first == second || !strings.HasPrefix(first, w.inbox) || !w.ownsSubject(first) || !w.ownsSubject(second) {
		t.Fatalf("the reply subjects are %s and %s", first, second)
	}
	if w.nextBatchSize(0) != 0 || w.timedOut(now.Add(pullTimeout)) || !w.timedOut(now.Add(pullTimeout+1)) {
		t.Errorf("it does not know what it waits for: %+v", w)
	}
	w.markReceived(9) // the server may send more than it was asked for
	if w.nextBatchSize(0) != 8 || w.timedOut(now.Add(time.Hour)) {
		t.Errorf("it still waits: %+v", w)
	}
	w.addRequest(8, now)
	w.abandonRequests()
	if w.nextBatchSize(0) != 8 || w.ownsSubject(first) || w.ownsSubject(second) || !w.ownsSubject(w.addRequest(8, now)) {
		t.Errorf("it listens to lost requests: %+v", w)
	}
}
