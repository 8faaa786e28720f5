//go:build long

// Package released_test checks the compatibility guarantees. The data that any release has stored is processed. The
// examples of the previous release still compile, and its nodes work beside current ones, in a rolling update and in a
// rollback. The releases are built from the git history.
//
//	go test -tags long ./integration_test/released        # the previous release
//	go test -tags long ./integration_test/released -long  # also the data of the older ones
//
// The files named released_test.go in cmd/catga, dashboard, otel and integration_test/sql cover the command line, the
// HTTP interfaces, the metric names and the SQL tables.
package released_test

import (
	"context"
	"flag"
	"log"
	"os"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// limit bounds every wait in these tests.
const limit = 3 * time.Minute

// buildDir holds the workspaces and programs that the tests share.
var buildDir string

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // The tests mostly wait for their processes.
	var err error
	if buildDir, err = os.MkdirTemp("", "released-"); err != nil {
		log.Fatal(err)
	}
	natstest.Main(m, func() { _ = os.RemoveAll(buildDir) })
}

func bounded(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	return ctx
}

// must returns the result of build, or fails the test.
func must[T any](t *testing.T, build func() (T, error)) T {
	t.Helper()
	v, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return v
}
