package packedjob

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// parseRows reads "+a" as a start of job a, "-a" as its cancellation and "m" as a message with the subject of the starts.
// A row that ends in "?" is held.
func parseRows(words []string) (rows []*Row) {
	for i, word := range words {
		r := &Row{ID: int64(i), Subject: "work", Data: []byte("{}")}
		switch word[0] {
		case '+':
			r.Data = Wrap(wire.JobKey(word[1:2]), r.Data, r.Data)
		case '-':
			r.Subject = "cancel"
			r.Data = PackCancel(word[1:2])
		}
		if strings.HasSuffix(word, "?") {
			r.Err = ErrHeld
		}
		rows = append(rows, r)
	}
	return rows
}

func listIDs(rows []*Row) string {
	var ids strings.Builder
	for _, r := range rows {
		fmt.Fprint(&ids, r.ID)
	}
	return ids.String()
}

func TestOrderOfStartsAndCancels(t *testing.T) {
	for _, c := range []struct{ rows, calls, left string }{ // A row that ends in "!" fails.
		{"+a m +b", "012", ""},
		{"m +a +b -a +a", "13 024", ""},
		{"-a +a -a +a", "0 12 3", ""},
		{"-a! m +a m", "0 1", "023"},
		{"+a m -a! +a -a", "02", "01234"},
		{"-a? +b +a m", "1", "023"},
		{"m +a? m -a", "0", "123"},
	} {
		words := strings.Fields(c.rows)
		rows := parseRows(words)
		var mu sync.Mutex
		var calls []string
		send := func(rows []*Row) {
			mu.Lock()
			defer mu.Unlock()
			calls = append(calls, listIDs(rows))
			for _, r := range rows {
				if strings.HasSuffix(words[r.ID], "!") {
					r.Err = errors.New("refused")
				}
			}
		}
		SendBySubject(ApplyCancels(rows, send), send)
		left := listIDs(slices.DeleteFunc(rows, func(r *Row) bool { return r.Err == nil }))
		if got := strings.Join(calls, " "); got != c.calls || left != c.left {
			t.Errorf("%s: sent %q and left %q, want %q and %q", c.rows, got, left, c.calls, c.left)
		}
	}
}
