// Command benchmarks measures Catga and comparable libraries in the same run on the same machine, and prints one line
// per case:
//
//	go -C benchmarks run . -suite membership -nodes 20 -json
//
// It starts the servers and nodes that it needs as child processes, and stops them afterwards. Use -help to list the
// suites and their flags.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/signal"
	"runtime/pprof"
	"slices"
	"strings"
	"syscall"

	"github.com/catga/catga-go/benchmarks/coordination"
	"github.com/catga/catga-go/benchmarks/failover"
	"github.com/catga/catga-go/benchmarks/growth"
	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/benchmarks/jobs"
	"github.com/catga/catga-go/benchmarks/membership"
	"github.com/catga/catga-go/benchmarks/recovery"
	"github.com/catga/catga-go/benchmarks/sizing"
)

// suites maps the values of -suite to their implementations. Each suite adds its own flags.
var suites = map[string]bench.Suite{
	"coordination": &coordination.Suite{},
	"failover":     &failover.Suite{},
	"growth":       &growth.Suite{Progress: os.Stderr},
	"jobs":         &jobs.Suite{Progress: os.Stderr},
	"membership":   &membership.Suite{Progress: os.Stderr},
	"recovery":     &recovery.Suite{},
	"sizing":       &sizing.Suite{Progress: os.Stderr},
}

func main() {
	slog.SetLogLoggerLevel(slog.LevelError) // The warnings about deliberate faults would hide the results.
	bench.RunRole()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "benchmarks:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	names := slices.Sorted(maps.Keys(suites))
	flags := flag.NewFlagSet("benchmarks", flag.ContinueOnError)
	name := flags.String("suite", "", "suite to run: "+strings.Join(names, ", "))
	asJSON := flags.Bool("json", false, "print one JSON object per line instead of a table")
	rounds := flags.Int("rounds", 0, "number of samples per fast case; 0 selects the suite's default")
	cases := flags.String("cases", "", "comma-separated cases to run; empty selects the suite's default")
	check := flags.Bool("check", false, "fail when a target is missed")
	profile := flags.String("cpuprofile", "", "write a CPU profile of this process to a file")
	for _, n := range names {
		suites[n].Flags(flags)
	}
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	suite, ok := suites[*name]
	if !ok {
		return fmt.Errorf("-suite %q: use one of %s", *name, strings.Join(names, ", "))
	}
	opts := bench.Options{Rounds: *rounds}
	var err error
	if opts.Cases, err = bench.ParseCases(*cases, suite); err != nil {
		return err
	}
	if *profile != "" {
		f, err := os.Create(*profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	out := bench.NewPrinter(os.Stdout, *asJSON)
	if err := suite.Run(ctx, out, opts); err != nil {
		return err
	}
	if *check {
		return bench.Check(out.Results(), suite.Targets())
	}
	return nil
}
