//go:build unix

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

func startProcess(t *testing.T, role string, env ...string) *natstest.Child {
	t.Helper()
	cmd := natstest.Command(t.Context(), role)
	cmd.Env = append(cmd.Environ(), "GRPC_ADDR=", "INTERVAL=5ms")
	cmd.Env = append(cmd.Env, env...)
	return natstest.Spawn(t, cmd)
}

type serverProcess struct {
	*natstest.Child
	addr string
}

func startServer(t *testing.T, url string) serverProcess {
	t.Helper()
	process := startProcess(t, "server", "NATS_URL="+url)
	return serverProcess{process, process.Await("listening on ")}
}

func stopProcess(t *testing.T, process *natstest.Child) {
	t.Helper()
	process.Terminate()
	if err := process.Wait(); err != nil {
		t.Fatalf("the process exited with %v after %q, want a clean shutdown", err, process.Unread())
	}
}

// awaitResolved waits until the latest update of the client's resolver has exactly these servers.
func awaitResolved(t *testing.T, client *natstest.Child, servers ...serverProcess) {
	t.Helper()
	var addrs []string
	for _, s := range servers {
		addrs = append(addrs, s.addr)
	}
	slices.Sort(addrs)

	want := fmt.Sprint("orders resolves to ", addrs)
	natstest.Eventually(t, want, func() bool {
		updates := findLines(client, "resolves to")
		return len(updates) > 0 && updates[len(updates)-1] == want
	})
}

func findLines(process *natstest.Child, text string) []string {
	return slices.DeleteFunc(process.Unread(), func(line string) bool { return !strings.Contains(line, text) })
}

func TestRollingDeployFailsNoCall(t *testing.T) {
	natstest.Scenario(t)
	url := natstest.Start(t).URL()
	servers := []serverProcess{startServer(t, url), startServer(t, url), startServer(t, url)}
	client := startProcess(t, "client", "NATS_URL="+url)
	for _, s := range servers {
		client.Await(s.addr + " answered")
	}

	for range 3 {
		for i := range servers {
			stopProcess(t, servers[i].Child)
			servers[i] = startServer(t, url)
			client.Await(servers[i].addr + " answered")
		}
	}
	awaitResolved(t, client, servers...)
	stopProcess(t, client)

	if failed := findLines(client, "call failed"); len(failed) > 0 {
		t.Errorf("%d calls failed, want none; the first: %s", len(failed), failed[0])
	}
	t.Log(len(findLines(client, "answered")), "calls succeeded")
}

// This test follows the README, where the client starts first and embeds NATS.
func TestLostServerLeavesTheResolver(t *testing.T) {
	natstest.Scenario(t)
	url := natstest.Addrs(t, 1)[0]
	client := startProcess(t, "client", "LISTEN="+url, "INTERVAL=50ms")
	client.Await("call failed: rpc error: code = Unavailable")

	survivor := startServer(t, url)
	killed := startServer(t, url)
	paused := startServer(t, url)
	awaitResolved(t, client, survivor, killed, paused)

	killed.Kill()
	awaitResolved(t, client, survivor, paused)

	paused.Pause()
	awaitResolved(t, client, survivor)

	paused.Resume()
	awaitResolved(t, client, survivor, paused)
}
