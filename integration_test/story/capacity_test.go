//go:build long

package story

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestAsMuchFitsAsBefore(t *testing.T) {
	programs := buildLongterm(t)

	// Each gets the storage that those before it have left. Finished jobs fill nothing, because the oldest are removed.
	operations := []string{"update", "waiting-job", "delayed-message"}

	for _, gigabytes := range []int{2, 8, 20} {
		limit := natstest.ConfigText(fmt.Sprintf("jetstream { max_file_store: %dGB }", gigabytes))
		fitted := map[build][]int{}
		for b, program := range programs {
			t.Run(fmt.Sprintf("%d GB, %s", gigabytes, b), func(t *testing.T) { // Its end frees the disk.
				s := startSite(t, program, limit)
				for _, operation := range operations {
					fitted[b] = append(fitted[b], must(strconv.Atoi(s.command("fill", operation))))
				}
			})
		}
		if t.Failed() {
			return
		}

		for i, operation := range operations {
			before := fitted[previous][i]
			after := fitted[current][i]
			t.Logf("%d GB, %s: %d MiB before, and %d MiB now", gigabytes, operation, before>>20, after>>20)
			want := before
			if operation == "delayed-message" { // They may fill half of a stream that keeps its first size.
				want = min(before, gigabytes<<30/15/2)
			}
			if before == 0 || after < want*98/100 {
				t.Errorf("%d GB, %s: %d bytes fit, and %d with the previous release", gigabytes, operation, after, before)
			}
		}
	}
}
