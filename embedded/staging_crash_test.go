package embedded

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

// serveUntilCrash is a program that runs a server, and kills itself when it logs its argument.
func serveUntilCrash() {
	cfg := must(ConfigFromEnv())
	cfg.Log = slog.New(slog.NewTextHandler(logFunc(func(line string) {
		if !strings.Contains(line, "level=DEBUG") {
			fmt.Fprint(os.Stderr, line)
		}
		if strings.Contains(line, os.Args[1]) {
			fmt.Println("crash")
			_ = must(os.FindProcess(os.Getpid())).Kill()
		}
	}), &slog.HandlerOptions{Level: slog.LevelDebug}))
	s := must(Start(context.Background(), cfg))
	cfg.Log.Info("Start has returned")
	fmt.Println(s.ClientURL())
	<-s.Done()
}

// serverOutput is the first line that the process of a server prints.
type serverOutput struct {
	server int
	line   string
}

// spawnServer runs serveUntilCrash.
func spawnServer(t *testing.T, cfgs []Config, server int, crashAt string, outputs chan<- serverOutput) (kill func()) {
	t.Helper()
	cfg := cfgs[server]
	cmd := natstest.Command(within(t, 3*time.Minute), crashAt)
	cmd.Env = append(cmd.Env, fmt.Sprint("CATGA_GROW=", cfg.Cluster.Grow), "CATGA_RESTORE_FROM="+cfg.RestoreFrom,
		"CATGA_ADDR=127.0.0.1:0", "CATGA_DIR="+cfg.Dir,
		"CATGA_PEER_ADDR="+cfg.Cluster.Addr, "CATGA_PEERS="+strings.Join(cfg.Cluster.Peers, ","))
	if cfg.EncryptionKey != "" {
		cmd.Env = append(cmd.Env, "CATGA_ENCRYPTION_KEY="+cfg.EncryptionKey)
	}
	cmd.Stderr = t.Output()
	lines := bufio.NewScanner(must(cmd.StdoutPipe()))
	must(0, cmd.Start())
	go func() {
		lines.Scan()
		outputs <- serverOutput{server, lines.Text()}
	}()
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	return kill
}

// At each point of a growth, either the servers that reach it crash, or all three do. In the end the source is lost, so
// that the others must have everything.
func TestGrowSurvivesCrashes(t *testing.T) {
	natstest.Slow(t)
	for _, point := range []string{
		"copying the standalone",
		"Starting restore for stream '$G > S'",
		"for stream '$G > S' in", // The restore is complete, and its consumer is not assigned yet.
		"restoring " + timersStream,
		"syncing the replicas",
		"all streams are replicated",
		"has replaced the standalone",
		"the cluster has its data",
		"Start has returned",
	} {
		for _, all := range []bool{false, true} {
			t.Run(nameCrash(point, all), func(t *testing.T) {
				t.Parallel()
				fillWithCrash(t, growingConfigs(t, "key"), point, all)
			})
		}
	}
}

// The first server has the only backup.
func TestRestoreFromSurvivesCrashes(t *testing.T) {
	natstest.Slow(t)
	for _, point := range []string{
		"checking and restoring a backup",
		"Starting restore for stream '$G > S'",
		"for stream '$G > S' in",
		"syncing the replicas",
		"a backup was restored",
		"Start has returned",
	} {
		for _, all := range []bool{false, true} {
			t.Run(nameCrash(point, all), func(t *testing.T) {
				t.Parallel()
				cfgs := restoringConfigs(t, 3, new(lineLog))
				for i := range cfgs {
					cfgs[i].EncryptionKey = "key"
				}
				backUp(t, seedWithLineage(t).Conn(), cfgs[0].RestoreFrom, "backup")
				fillWithCrash(t, cfgs, point, all)
			})
		}
	}
}

// nameCrash omits the dollar sign, because the name is part of CATGA_DIR, where it would look like a variable.
func nameCrash(point string, crashAll bool) string {
	return fmt.Sprint(strings.ReplaceAll(point, "$", ""), ", all=", crashAll)
}

func fillWithCrash(t *testing.T, cfgs []Config, point string, crashAll bool) {
	const never = "a line that is never logged"
	var outputs chan serverOutput
	var kills [3]func()
	spawnAll := func(crashAt string) {
		outputs = make(chan serverOutput, 2*len(cfgs))
		for i := range cfgs {
			kills[i] = spawnServer(t, cfgs, i, crashAt, outputs)
		}
	}
	spawnAll(point)
	hasCrashed := false
	ready := map[int]string{}
	for len(ready) < len(cfgs) {
		out := <-outputs
		hasCrashed = hasCrashed || out.line == "crash"
		switch {
		case out.line == "":
			t.Fatalf("server %d has failed", out.server)
		case out.line != "crash":
			ready[out.server] = out.line
		case crashAll:
			for _, kill := range kills {
				kill()
			}
			clear(ready)
			spawnAll(never)
		default:
			kills[out.server]()
			kills[out.server] = spawnServer(t, cfgs, out.server, never, outputs)
		}
	}
	if !hasCrashed {
		t.Fatalf("no server has logged %q", point)
	}
	kills[0]()
	checkNothingLost(t, natstest.Dial(t, ready[1]), seededMessages) // After a kill, NATS can fire a timer again, which nodes ignore.
}
