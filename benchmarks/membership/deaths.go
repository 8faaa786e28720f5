package membership

import (
	"fmt"
	"io"
	"sync"
)

// deaths counts false positives: live members that were declared dead.
type deaths struct {
	progress io.Writer

	mu       sync.Mutex
	expected map[string]bool
	wrong    map[string]bool
}

func newDeaths(progress io.Writer) *deaths {
	return &deaths{progress: progress, expected: map[string]bool{}, wrong: map[string]bool{}}
}

// expect allows the members to be declared dead from now on.
func (d *deaths) expect(ids ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range ids {
		d.expected[id] = true
	}
}

// back undoes expect.
func (d *deaths) back(ids ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range ids {
		delete(d.expected, id)
	}
}

// told records that member by has seen one incarnation of a node declared dead.
func (d *deaths) told(by, id, life, reason string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.expected[id] || d.wrong[life] {
		return
	}
	d.wrong[life] = true
	fmt.Fprintf(d.progress, "FALSE DEATH: %s saw %s declared dead (%s)\n", by, life, reason)
}

// count returns the number of false positives.
func (d *deaths) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.wrong)
}
