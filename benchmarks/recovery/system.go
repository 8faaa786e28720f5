package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/internal/natsio"
)

// system is a cluster of Catga or etcd.
type system interface {
	start(ctx context.Context) error
	awaitRecovery(ctx context.Context) error
	// countMessages returns how many messages the clients have sent, or 0 if that is unknown.
	countMessages() (uint64, error)
	listServers() []*bench.Process
	// listClientPIDs returns the processes that have clients but no server.
	listClientPIDs() []int
	close()
}

// resources is the part of a system that both have in common.
type resources struct {
	servers  []*bench.Process
	nodes    int
	cleanups []func()
}

func (r *resources) listServers() []*bench.Process { return r.servers }

func (r *resources) onClose(cleanup func()) { r.cleanups = append(r.cleanups, cleanup) }

func (r *resources) close() {
	for _, cleanup := range slices.Backward(r.cleanups) {
		cleanup()
	}
}

// usage is the load of a period.
type usage struct {
	share       float64 // of a core, for the busiest server
	cores       float64 // for all servers
	clientCores float64 // for all clients
	memory      int     // in MiB, for the largest server
	messages    float64 // per second, from all clients
}

func measureUsage(ctx context.Context, s system, period time.Duration) (u usage, _ error) {
	before, errBefore := readMeters(s)
	natsio.Sleep(ctx, period)
	after, errAfter := readMeters(s)

	seconds := after.at.Sub(before.at).Seconds()
	u.messages = float64(after.messages-before.messages) / seconds
	u.clientCores = (after.clientCPU - before.clientCPU).Seconds() / seconds
	u.memory = after.memory >> 20
	for i := range servers {
		share := (after.cpu[i] - before.cpu[i]).Seconds() / seconds
		u.share = max(u.share, share)
		u.cores += share
	}
	return u, errors.Join(errBefore, errAfter, ctx.Err())
}

type meters struct {
	messages  uint64
	cpu       [servers]time.Duration
	clientCPU time.Duration
	memory    int
	at        time.Time
}

func readMeters(s system) (m meters, err error) {
	m.messages, err = s.countMessages()
	for i, p := range s.listServers() {
		cpu, cpuErr := readCPUTime(p.PID())
		memory, memoryErr := readResidentBytes(p)
		m.cpu[i] = cpu
		m.memory = max(m.memory, memory)
		err = errors.Join(err, cpuErr, memoryErr)
	}
	for _, pid := range s.listClientPIDs() {
		cpu, cpuErr := readCPUTime(pid)
		m.clientCPU += cpu
		err = errors.Join(err, cpuErr)
	}
	m.at = time.Now()
	return m, err
}

func readResidentBytes(p *bench.Process) (int, error) {
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.PID()))
	if err != nil {
		return 0, err
	}

	var total, resident int
	_, err = fmt.Sscan(string(statm), &total, &resident)
	return resident * os.Getpagesize(), err
}
