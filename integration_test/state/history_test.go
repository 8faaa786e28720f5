package state_test

import (
	"errors"
	"fmt"
	"hash/maphash"
	"strings"
	"sync"

	"github.com/catga/catga-go/cluster"
)

// history is what was sent and what users saw.
type history struct {
	mu    sync.Mutex
	lines map[string]*line // by their text
	seen  []seen
	known map[string]int // how many lines a journal has for sure
}

// line is a line of a journal. Its author writes one after the other.
type line struct {
	key, author string
	number      int // of the author
	err         error
}

// seen is a journal as a user saw it.
type seen struct {
	key    string
	lines  int
	sum    uint64 // of the lines
	before int    // how many lines it had for sure when the user began to read
}

func newHistory() *history { return &history{lines: map[string]*line{}, known: map[string]int{}} }

// wrote notes what an author was told about a line.
func (h *history) wrote(key, author string, number int, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lines[textOf(author, number)] = &line{key, author, number, err}
}

func textOf(author string, number int) string { return fmt.Sprint(author, " ", number) }

// begin returns how many lines a journal has for sure.
func (h *history) begin(key string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.known[key]
}

// saw notes a journal that a user got for a read that began with before.
func (h *history) saw(key string, j journal, before int) {
	s := seen{key, len(j), sumOf(j), before}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.seen = append(h.seen, s)
	h.known[key] = max(h.known[key], len(j))
}

// watched notes a journal that a watcher got. Its write may not have completed, because a replica can apply it before the
// leader does.
func (h *history) watched(key string, j journal) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.seen = append(h.seen, seen{key: key, lines: len(j), sum: sumOf(j)})
}

var seed = maphash.MakeSeed()

func sumOf(j journal) uint64 { return maphash.String(seed, strings.Join(j, "\n")) }

// check holds the journals of the end against the history. It returns what breaks a promise:
//
//   - A line that is stored for sure is there once. One that is refused is not there, and nothing is there twice.
//   - The lines of an author are in order.
//   - What a user saw was never taken back, and no call returned less than an earlier one had.
func (h *history) check(final map[string]journal) (complaints []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	complain := func(format string, args ...any) { complaints = append(complaints, fmt.Sprintf(format, args...)) }
	times := map[string]int{}
	for key, j := range final {
		last := map[string]int{}
		for _, text := range j {
			times[text]++
			l := h.lines[text]
			if l == nil || l.key != key {
				complain("%s: nobody has written %q", key, text)
				continue
			}
			if errors.Is(l.err, cluster.ErrUnknown) {
				continue // it may have come later than the next one
			}
			if l.number <= last[l.author] {
				complain("%s: %q comes after number %d", key, text, last[l.author])
			}
			last[l.author] = l.number
		}
	}
	for text, l := range h.lines {
		switch n := times[text]; {
		case n > 1:
			complain("%s: %q is there %d times (%v)", l.key, text, n, l.err)
		case l.err == nil && n == 0:
			complain("%s: %q is lost", l.key, text)
		case l.err != nil && !errors.Is(l.err, cluster.ErrUnknown) && n > 0:
			complain("%s: %q is there, although its author was told: %v", l.key, text, l.err)
		}
	}
	sums := map[string]map[int]uint64{} // of the first lines of a journal
	for _, s := range h.seen {
		if s.lines < s.before {
			complain("%s: a user saw %d lines after %d were there", s.key, s.lines, s.before)
		}
		if sums[s.key] == nil {
			sums[s.key] = map[int]uint64{}
		}
		if s.lines > len(final[s.key]) {
			complain("%s: a user saw %d lines, and %d are left", s.key, s.lines, len(final[s.key]))
			continue
		}
		if sums[s.key][s.lines] == 0 {
			sums[s.key][s.lines] = sumOf(final[s.key][:s.lines])
		}
		if s.sum != sums[s.key][s.lines] {
			complain("%s: a user saw %d lines that are others now", s.key, s.lines)
		}
	}
	return complaints
}
