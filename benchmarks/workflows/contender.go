package workflows

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	jobsuite "github.com/catga/catga-go/benchmarks/jobs"
	"github.com/catga/catga-go/benchmarks/workflows/workload"
)

const engineCatga, engineDBOS, engineTemporal = "catga", "dbos", "temporal"

// contender is one configuration of an engine. It has its own server, which syncs each write before acknowledging it,
// and one process that is both client and worker.
type contender struct {
	engine string
	tuned  bool
	server *jobsuite.Server
	client *bench.Process

	wave int // the number of workflows in the next throughput sample
	measurements
}

// measurements are the results of a contender in one case.
type measurements struct {
	samples   []float64
	workflows int
	cpu       time.Duration
	memory    int64
}

func (c *contender) name() string {
	if c.tuned {
		return c.engine + " tuned"
	}
	return c.engine
}

func (c *contender) startServer(ctx context.Context, temporalCLI string) (err error) {
	switch c.engine {
	case engineDBOS:
		c.server, err = jobsuite.StartPostgres(ctx)
	case engineTemporal:
		c.server, err = startTemporal(ctx, temporalCLI, c.tuned)
	default:
		c.server, err = startNATS()
	}
	return err
}

func startNATS() (*jobsuite.Server, error) {
	servers, err := bench.StartSynced(0)
	if err != nil {
		return nil, err
	}
	return &jobsuite.Server{URL: servers.URL(), PID: servers.All()[0].PID(), Close: servers.Close}, nil
}

// startTemporal starts the development server on a SQLite file. Without its UI and its version check, it contacts no
// other host.
func startTemporal(ctx context.Context, cli string, tuned bool) (*jobsuite.Server, error) {
	ports, err := bench.FreePorts(1)
	if err != nil {
		return nil, err
	}
	args := []string{
		"server", "start-dev", "--ip", "127.0.0.1", "--port", fmt.Sprint(ports[0]), "--log-level", "error",
		"--disable-config-file", "--disable-config-env",
		"--headless", "--dynamic-config-value", "frontend.enableServerVersionCheck=false",
		"--db-filename", "temporal.db", "--sqlite-pragma", "synchronous=FULL",
	}
	if tuned {
		args = append(args, "--sqlite-pragma", "journal_mode=WAL", "--dynamic-config-value", "system.enableEagerWorkflowStart=true")
	}
	return jobsuite.StartProgram(ctx, cli, "install temporalio-cli from conda-forge", ports[0], args...)
}

// buildPeers compiles the module "peers" into dir and returns the path of the program.
func buildPeers(ctx context.Context, dir string) (string, error) {
	// The go command knows where the source is. A program that was built with -trimpath does not.
	source, err := exec.CommandContext(ctx, "go", "list", "-f", "{{.Dir}}", reflect.TypeFor[Suite]().PkgPath()).Output()
	if err != nil {
		return "", fmt.Errorf("find the module peers: %w: run the suite in the directory benchmarks", err)
	}
	program := filepath.Join(dir, "peers.exe") // Windows needs the extension.
	build := exec.CommandContext(ctx, "go", "-C", filepath.Join(strings.TrimSpace(string(source)), "peers"), "build", "-o", program, ".")
	build.Env = append(os.Environ(), "GOWORK=off")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the clients of DBOS and Temporal: %w\n%s", err, out)
	}
	return program, nil
}

// startClient starts the client process and waits until its worker runs. peers is the result of buildPeers.
func (c *contender) startClient(peers string) (err error) {
	if c.engine == engineCatga {
		c.client, err = bench.StartRole(roleCatga)
	} else {
		c.client, err = bench.StartProcess(exec.Command(peers))
	}
	if err == nil {
		_, err = c.callClient(workload.Config{Engine: c.engine, URL: c.server.URL, Tuned: c.tuned})
	}
	return err
}

func (c *contender) callClient(request any) (reply workload.Reply, err error) {
	if err = c.client.Tell(request); err == nil {
		err = c.client.Hear(&reply)
	}
	if err != nil {
		return reply, fmt.Errorf("the client process has exited: %w", err)
	}
	if reply.Err != "" {
		return reply, errors.New(reply.Err)
	}
	return reply, nil
}

// measureThroughput sizes the next wave by the measured rate, so that the samples of all contenders take about as long.
func (c *contender) measureThroughput(size sampleSize) error {
	n, pids := max(c.wave, size.workflows), []int{c.server.PID, c.client.PID()}
	before, _, err := jobsuite.MeasureUsage(pids)
	if err != nil {
		return err
	}
	reply, err := c.callClient(workload.Request{Workflows: n})
	if err != nil {
		return err
	}
	after, memory, err := jobsuite.MeasureUsage(pids)
	rate := float64(n) / reply.Took.Seconds()
	c.wave = int(rate * size.duration.Seconds())
	c.measurements = measurements{append(c.samples, rate), c.workflows + n, c.cpu + after - before, max(c.memory, memory)}
	return err
}

func (c *contender) measureResume(size sampleSize) error {
	reply, err := c.callClient(workload.Request{Workflows: size.signals, Sequential: true})
	for _, latency := range reply.Latencies {
		c.samples = append(c.samples, toMillis(latency))
	}
	return err
}

// usage returns nil if the case or the platform does not measure it.
func (m measurements) usage() *bench.Used {
	if m.memory == 0 {
		return nil
	}
	return &bench.Used{CPU: toMillis(m.cpu) * 1000 / float64(m.workflows), Memory: float64(m.memory) / (1 << 20)}
}

func (c *contender) close() {
	if c.client != nil {
		c.client.Kill()
	}
	if c.server != nil {
		c.server.Close()
	}
}

func toMillis(d time.Duration) float64 { return d.Seconds() * 1000 }
