//go:build long

package story

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// cost is what a number of operations have taken from a server.
type cost struct {
	operations int
	cpu        time.Duration
}

func TestOperationsCostNoMoreThanBefore(t *testing.T) {
	programs := buildLongterm(t)

	for operation, stream := range map[string]string{
		"update":      "KV_catga-state_shop_values",
		"transaction": "KV_catga-state_shop_values",
		"missing-key": "KV_catga-state_shop_values",
		"message":     "catga_shop_WORK",
		"job":         "KV_catga-jobs_shop",
		"lock":        "KV_catga-locks_shop",
	} {
		t.Run(operation, func(t *testing.T) {
			old := startSite(t, programs[previous])
			candidate := startSite(t, programs[current])

			var before, after cost
			for range 10 { // The builds alternate, so that the noise of the machine hits both.
				before.addRound(old, operation)
				after.addRound(candidate, operation)
			}

			n := before.operations
			bytesBefore := old.readBytes(t, stream) / n
			bytesAfter := candidate.readBytes(t, stream) / n
			t.Logf("stored bytes: %d before, and %d now", bytesBefore, bytesAfter)
			if bytesAfter > bytesBefore*102/100 {
				t.Error("an operation stores more than with the previous release")
			}

			t.Logf("CPU time of the server: %v before, and %v now", before.cpu/time.Duration(n), after.cpu/time.Duration(n))
			if after.cpu > before.cpu*3/2 {
				t.Error("an operation costs the server more CPU time than with the previous release")
			}
		})
	}
}

func (c *cost) addRound(s site, operation string) {
	start := readCPUTime(s.server.PID())
	c.operations += must(strconv.Atoi(s.command("repeat", operation)))
	c.cpu += readCPUTime(s.server.PID()) - start
}

func (s site) readBytes(t *testing.T, stream string) int {
	js := must(jetstream.New(natstest.Dial(t, s.server.URL())))
	return int(must(js.Stream(t.Context(), stream)).CachedInfo().State.Bytes)
}

// readCPUTime adds the fields utime and stime of proc_pid_stat(5).
func readCPUTime(pid int) time.Duration {
	const tick = 10 * time.Millisecond
	stat := string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))))
	afterName := strings.Fields(stat[strings.LastIndex(stat, ")")+1:])

	user := must(strconv.Atoi(afterName[11]))
	system := must(strconv.Atoi(afterName[12]))
	return time.Duration(user+system) * tick
}
