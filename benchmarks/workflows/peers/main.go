// Command peers is the client process of DBOS and Temporal in the benchmark suite "workflows", which builds and starts
// it. It is a module of its own, outside the workspace, because the two libraries take minutes to compile and would
// raise the versions of the workspace's dependencies.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/catga/catga-go/benchmarks/workflows/workload"
)

func main() {
	err := workload.Serve(context.Background(), json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout), openEngine)
	if err != nil && !errors.Is(err, io.EOF) {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

func openEngine(ctx context.Context, cfg workload.Config, probe *workload.Probe) (workload.Engine, error) {
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	switch cfg.Engine {
	case "dbos":
		return openDBOS(ctx, cfg, probe, log)
	case "temporal":
		return openTemporal(ctx, cfg, probe, log)
	}
	return nil, fmt.Errorf("unknown engine %q", cfg.Engine)
}
