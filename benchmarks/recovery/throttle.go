package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	// clockTick is the unit of the CPU times in /proc.
	clockTick = 10 * time.Millisecond
	// quotaPeriod is for how long a process can save up its CPU time, as in a container.
	quotaPeriod = 100 * time.Millisecond
)

func readCPUTime(pid int) (time.Duration, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}

	_, afterName, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(afterName)
	var user, system int64
	_, err = fmt.Sscan(fields[11]+" "+fields[12], &user, &system)
	return time.Duration(user+system) * clockTick, err
}

// throttle limits a process to a share of a core until ctx is done.
func throttle(ctx context.Context, p *bench.Process, share float64) error {
	previous, err := readCPUTime(p.PID())
	if err != nil {
		return err
	}

	paidAt := time.Now() // when the quota covers all CPU time so far
	for natsio.Sleep(ctx, clockTick) {
		used, err := readCPUTime(p.PID())
		if err != nil {
			return err
		}
		if time.Since(paidAt) > quotaPeriod {
			paidAt = time.Now().Add(-quotaPeriod)
		}
		paidAt = paidAt.Add(time.Duration(float64(used-previous) / share))
		previous = used

		if time.Now().Before(paidAt) {
			stopErr := p.Stop()
			natsio.Sleep(ctx, time.Until(paidAt))
			if err := errors.Join(stopErr, p.Resume()); err != nil {
				return err
			}
		}
	}
	return nil
}
