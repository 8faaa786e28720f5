package routing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/pprof"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

// callee answers calls and handles messages, in its own process or in this one.
type callee interface {
	// do runs a command.
	do(ctx context.Context, o order) (answer, error)
}

// order is a command for a callee.
type order struct {
	// Do is doMallocs, doHandle or doGather.
	Do string
	// Side and Kind select the implementation and the message kind, and N is the count.
	Side, Kind string
	N          int
}

const (
	// doMallocs returns the number of allocations that the process has made.
	doMallocs = "mallocs"
	// doHandle handles N durable messages of Kind and returns the elapsed time.
	doHandle = "handle"
	// doGather starts N nodes and N plain subscribers for gathers.
	doGather = "gather"
)

type answer struct {
	Mallocs uint64
	Nanos   int64
	Err     string
}

type calleeConfig struct {
	URL     string
	Profile string
}

var roleCallee = bench.AddRole("routing-callee", runCallee)

// remoteCallee is a callee in a process of its own.
type remoteCallee struct{ proc *bench.Process }

func startCallee(cfg calleeConfig) (*remoteCallee, error) {
	proc, err := bench.StartRole(roleCallee)
	if err != nil {
		return nil, err
	}
	c := &remoteCallee{proc}
	if err := proc.Tell(cfg); err != nil {
		proc.Kill()
		return nil, err
	}
	if _, err := c.hear(); err != nil { // The first reply means that it has joined.
		proc.Kill()
		return nil, err
	}
	return c, nil
}

func (c *remoteCallee) do(_ context.Context, o order) (answer, error) {
	if err := c.proc.Tell(o); err != nil {
		return answer{}, fmt.Errorf("callee: %w", err)
	}
	return c.hear()
}

func (c *remoteCallee) hear() (answer, error) {
	var a answer
	if err := c.proc.Hear(&a); err != nil {
		return a, fmt.Errorf("the callee has exited: %w", err)
	}
	if a.Err != "" {
		return a, errors.New("callee: " + a.Err)
	}
	return a, nil
}

func (c *remoteCallee) close() {
	if err := c.proc.Close(); err != nil {
		fmt.Fprintln(os.Stderr, "benchmarks: the callee failed:", err)
	}
}

// runCallee is the main function of a callee process.
func runCallee(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var cfg calleeConfig
	if err := in.Decode(&cfg); err != nil {
		return err
	}
	if cfg.Profile != "" {
		f, err := os.Create(cfg.Profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	c, err := newLocalCallee(ctx, dialTo(cfg.URL))
	if err != nil {
		return err
	}
	defer c.close()
	if err := out.Encode(answer{}); err != nil {
		return err
	}
	for {
		var o order
		if err := in.Decode(&o); err != nil {
			return err
		}
		a, err := c.do(ctx, o)
		if err != nil {
			a.Err = err.Error()
		}
		if err := out.Encode(a); err != nil {
			return err
		}
	}
}

// mallocs returns the number of allocations that this process has made.
func mallocs() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.Mallocs
}
