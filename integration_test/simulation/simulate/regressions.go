package main

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

// replayRegressions replays the regression cases that go test skips, because they need the patched runtime.
func replayRegressions(ctx context.Context, s *session, args []string) error {
	if err := s.flags.Parse(args); err != nil {
		return err
	}
	paths, err := filepath.Glob(s.locateCase("*"))
	if err != nil {
		return err
	}
	cases := map[string]program.Program{}
	for _, path := range paths {
		p, err := readProgram(path)
		if err != nil {
			return err
		}
		if p.NeedsMachines() {
			cases[strings.TrimSuffix(filepath.Base(path), ".json")] = p
		}
	}
	return s.runPrograms(ctx, maps.All(cases), true)
}

// locateCase returns the path of a regression case.
func (s *session) locateCase(name string) string {
	return filepath.Join(s.root, "integration_test", "simulation", "testdata", name+".json")
}

func readProgram(path string) (program.Program, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return program.Program{}, err
	}
	return program.Parse(data)
}
