package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
)

// runTroubles runs the conformance tests that need the patched runtime. The optional argument selects some of them, as
// in "ThreeServers/election".
func runTroubles(ctx context.Context, s *session, args []string) error {
	if err := s.flags.Parse(args); err != nil {
		return err
	}
	if s.stock {
		return errors.New("these tests need the patched runtime: omit -stock")
	}

	tests, err := s.buildTests(ctx, "./integration_test/conformance", nil)
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, tests.Binary, "-test.v", "-test.run=^TestTrouble.*"+s.flags.Arg(0))
	cmd.Env = append(cmd.Environ(), "GOMAXPROCS=1", "GOGC=400")
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}
