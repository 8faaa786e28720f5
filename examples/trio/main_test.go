package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

// TestAnotherCopyTakesOver follows the commands of the README.
func TestAnotherCopyTakesOver(t *testing.T) {
	natstest.Scenario(t)
	addrs := natstest.Addrs(t, 6)
	leaders := make(chan *exec.Cmd, 100)
	for i := range 3 {
		cmd := natstest.Command(t.Context())
		cmd.Env = append(cmd.Env, fmt.Sprint("CATGA_NAME=n", i), "CATGA_DIR="+t.TempDir(), "CATGA_ADDR="+addrs[3+i],
			"CATGA_PEER_ADDR="+addrs[i], "CATGA_PEERS="+strings.Join(addrs[:3], ","))
		log, err := cmd.StderrPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		exited := make(chan struct{})
		t.Cleanup(func() { <-exited })
		go func() {
			defer close(exited)
			for lines := bufio.NewScanner(log); lines.Scan(); {
				if t.Log(lines.Text()); strings.HasSuffix(lines.Text(), "is the leader") {
					leaders <- cmd
				}
			}
			_ = cmd.Wait() // The end of the test kills it.
		}()
	}
	awaitLeader := func() *exec.Cmd {
		select {
		case cmd := <-leaders:
			return cmd
		case <-time.After(2 * time.Minute):
			t.Fatal("no copy becomes the leader")
			return nil
		}
	}
	first := awaitLeader()
	if err := first.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if awaitLeader() == first {
		t.Error("the stopped copy leads again")
	}
}
