//go:build long

package disks

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

// The differential test compares the check of the files with the recovery of a plain nats-server. In each round, a process
// starts a standalone server, runs a seeded workload, and stops or is killed. A plain server then recovers a copy of the
// directory. If that has everything, the next start must raise no false alarm, and must have everything too.

// roundsPerDir bounds the size of a store, which is copied in each round.
const roundsPerDir = 5

// The process of a round prints these words, each followed by its arguments.
const (
	wordAlarm  = "ALARM"  // a warning about the files, or the error of Start
	wordLacks  = "LACKS"  // what the server lacks after its start
	wordStep   = "STEP"   // An operation begins.
	wordStored = "STORED" // stream, sequence number, and whether the message stays
	wordPurge  = "PURGE"  // stream, before it is purged
	wordDelete = "DELETE" // stream, before it is deleted
)

// expectation is what a stream must have.
type expectation struct {
	LastSeq uint64
	Kept    []uint64
}

// expectations holds those of the user's streams, by name.
type expectations map[string]expectation

func (all expectations) apply(line string) {
	var word, stream string
	var seq uint64
	var stays bool
	_, _ = fmt.Sscan(line, &word, &stream, &seq, &stays) // Most words have fewer arguments.
	switch e := all[stream]; word {
	case wordPurge, wordDelete:
		delete(all, stream)
	case wordStored:
		if e.LastSeq = seq; stays {
			e.Kept = append(e.Kept, seq)
		}
		all[stream] = e
	}
}

// verify returns what the server of nc lacks.
func (all expectations) verify(ctx context.Context, nc *nats.Conn) error {
	js := must(jetstream.New(nc))
	for name, want := range all {
		stream, err := js.Stream(ctx, name)
		if err != nil {
			return fmt.Errorf("stream %s: %w", name, err)
		}
		if last := stream.CachedInfo().State.LastSeq; last < want.LastSeq {
			return fmt.Errorf("stream %s ends at %d instead of %d", name, last, want.LastSeq)
		}
		for _, seq := range want.Kept {
			if _, err := stream.GetMsg(ctx, seq); err != nil {
				return fmt.Errorf("message %d of stream %s: %w", seq, name, err)
			}
		}
	}
	return nil
}

func TestCheckAgreesWithPlainServer(t *testing.T) {
	natstest.Slow(t)
	if r, isChild := decodeRound(); isChild {
		natstest.Bubble(t, r.play)
		return
	}
	t.Parallel()
	random := newRand(t, 0)
	var r round
	var plainErr error
	var kills, unrecovered int
	for n := range *rounds {
		if n%roundsPerDir == 0 || plainErr != nil {
			r = newRound(t, random, r)
		}
		r.Number, r.Seed = n+1, random.Uint64()
		if r.KillAt = random.IntN(2 * stepsPerRound); r.KillAt < stepsPerRound {
			kills++
		}
		r.run(t)
		if plainErr = r.recoverPlain(t); plainErr != nil {
			unrecovered++
			t.Logf("round %d: a plain nats-server does not recover everything either: %v", r.Number, plainErr)
		} else if isLast := (n+1)%roundsPerDir == 0 || n+1 == *rounds; isLast {
			r.Number, r.KillAt = r.Number+1, 0
			r.run(t)
		}
	}
	t.Logf("nats-server %s: %d rounds, %d kills, %d stores that it does not recover", server.VERSION, *rounds, kills, unrecovered)
	if unrecovered > *rounds/2 {
		t.Error("too few stores were compared")
	}
}

// round is what a process needs to know. It gets it as JSON.
type round struct {
	Dir, Key string
	IsLazy   bool // The server has SyncEvery.
	Number   int
	Seed     uint64
	KillAt   int // the step during which the process is killed; it stops cleanly if it has fewer
	Expected expectations
	Deleting string // the stream that the latest step has begun to delete
}

func newRound(t *testing.T, random *rand.Rand, previous round) round {
	t.Helper()
	if previous.Dir != "" {
		must(0, os.RemoveAll(previous.Dir))
	}
	return round{Dir: t.TempDir(), Key: []string{"", "", "secret"}[random.IntN(3)], IsLazy: random.IntN(4) == 0, Expected: expectations{}}
}

// run runs the process of a round, and adds its acknowledged writes to the expectations.
func (r *round) run(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$", "-long")
	cmd.Env = append(os.Environ(), r.encode())
	natstest.EndWithTest(cmd)
	var output strings.Builder
	cmd.Stderr = &output
	lines := bufio.NewScanner(must(cmd.StdoutPipe()))
	must(0, cmd.Start())
	var problems, others []string
	steps, wasKilled := 0, false
	for lines.Scan() {
		switch word, arguments, _ := strings.Cut(lines.Text(), " "); word {
		case wordAlarm, wordLacks:
			if !r.isSettledDeletion(arguments) {
				problems = append(problems, lines.Text())
			}
		case wordStep:
			r.Deleting = ""
			if steps++; steps > r.KillAt && !wasKilled {
				wasKilled = cmd.Process.Kill() == nil
			}
		case wordDelete:
			r.Deleting = arguments
			r.Expected.apply(lines.Text())
		case wordStored, wordPurge:
			r.Expected.apply(lines.Text())
		default:
			others = append(others, lines.Text())
		}
	}
	err := cmd.Wait()
	if len(problems) > 0 {
		natstest.Violationf(t, "round %d: a plain nats-server has recovered everything, but:\n%s", r.Number, strings.Join(problems, "\n"))
		t.FailNow()
	}
	if err != nil && !wasKilled || steps == 0 {
		t.Fatalf("round %d: %v after %d steps\n%s\n%s", r.Number, err, steps, strings.Join(others, "\n"), &output)
	}
}

// isSettledDeletion reports whether a warning is about the deletion that the last kill has interrupted. A plain server
// recovers nothing of that stream, while Start completes or undoes the deletion, and says so.
func (r *round) isSettledDeletion(warning string) bool {
	return strings.Contains(warning, "interrupted by a crash") && strings.Contains(warning, "/streams/"+r.Deleting+" ")
}

// recoverPlain returns what a plain nats-server lacks after it has recovered a copy of the directory.
func (r *round) recoverPlain(t *testing.T) error {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	must(0, os.CopyFS(dir, os.DirFS(r.Dir)))
	defer os.RemoveAll(dir)
	srv := must(server.NewServer(&server.Options{
		JetStream: true, StoreDir: dir, JetStreamKey: r.Key, JetStreamMaxStore: maxStore, DontListen: true, NoSigs: true,
	}))
	srv.Start()
	defer srv.WaitForShutdown()
	defer srv.Shutdown()
	nc := must(nats.Connect("", nats.InProcessServer(srv)))
	defer nc.Close()
	for _, problem := range srv.Healthz(&server.HealthzOptions{Details: true}).Errors {
		if _, isExpected := r.Expected[problem.Stream]; isExpected || strings.Contains(problem.Stream, "shop") {
			return errors.New(problem.Error)
		}
	}
	return r.Expected.verify(t.Context(), nc)
}
