//go:build long

package story

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/releasetest"
)

// A site is one build of testdata/longterm, with a server of its own.
type site struct {
	server  *natstest.Server
	process *natstest.Child
}

func buildLongterm(t *testing.T) map[build]string {
	natstest.Slow(t)
	return map[build]string{
		previous: must(releasetest.BuildProgram(t.TempDir(), releasetest.Previous, "", "testdata/longterm")),
		current:  must(releasetest.BuildProgram(t.TempDir(), "", "", "testdata/longterm")),
	}
}

func startSite(t *testing.T, program string, opts ...natstest.Option) site {
	server := natstest.Start(t, opts...)
	cmd := exec.Command(program, server.URL())
	cmd.Stderr = t.Output()
	return site{server: server, process: natstest.Spawn(t, cmd)}
}

// command returns the result of a command.
func (s site) command(words ...string) string {
	s.process.Send(strings.Join(words, " "))
	return s.process.Await("done ")
}
