//go:build long

package faults_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
)

// These make the test binary a node: the URL of its NATS and its id.
const nodeEnv, idEnv = "CATGA_FAULTS_NODE", "CATGA_FAULTS_ID"

// nodeMain is the main of a process with one node. It says when it has joined and
// which jobs it runs, until its input ends.
func nodeMain(url, id string) int {
	err := func() error {
		ctx := context.Background()
		nc, err := cluster.Dial(ctx, url)
		if err != nil {
			return err
		}
		defer nc.Close()
		n, err := cluster.New(nc, cluster.Config{Cluster: clusterName, Node: id})
		if err != nil {
			return err
		}
		defer n.Close()
		cluster.HandleCall(n, func(_ context.Context, m *cluster.Msg[job]) (string, error) {
			fmt.Println("ran", m.Body.ID)
			return id, nil
		})
		if err := n.Join(ctx); err != nil {
			return err
		}
		fmt.Println("joined")
		for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		}
		return nil
	}()
	if err != nil {
		fmt.Fprintln(os.Stderr, id+":", err)
		return 1
	}
	return 0
}

// startNode starts a process with one node and waits until it has joined. The
// jobs that it runs are counted in r.
func startNode(t *testing.T, url, id string, r *runs) *os.Process {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), nodeEnv+"="+url, idEnv+"="+id)
	cmd.Stderr = os.Stderr
	_, err := cmd.StdinPipe() // it ends with this process
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	joined, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if id, ok := strings.CutPrefix(lines.Text(), "ran "); ok {
				r.add(id)
			} else {
				close(joined)
			}
		}
		_ = cmd.Wait()
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-done
	})
	select {
	case <-joined:
	case <-done:
		t.Fatalf("%s ended at its start", id)
	}
	return cmd.Process
}
