//go:build long && linux && (amd64 || arm64)

package crashpoints

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

var (
	startsAll = flag.Bool("all", false, "start every state instead of a sample")
	workers   = flag.Int("workers", 6, "how many states run concurrently")
	keepDir   = flag.String("keep", "", "a directory that receives the states that fail")
)

func TestMain(m *testing.M) {
	natstest.AsRole(runSteps)
	natstest.Long(map[string]string{"all": "true"})
	natstest.Main(m)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestStandaloneServerStartsAtEveryCrashPoint(t *testing.T) { testCrashPoints(t, setup{Servers: 1}) }

func TestEncryptedServerStartsAtEveryCrashPoint(t *testing.T) {
	testCrashPoints(t, setup{Servers: 1, Key: "secret"})
}

func TestClusteredServerStartsAtEveryCrashPoint(t *testing.T) { testCrashPoints(t, setup{Servers: 3}) }

// state is what a kill leaves behind.
type state struct {
	number       int
	after        change
	files        tree
	steps        []step
	acknowledged int // a number of steps
}

// interrupted returns the step that was running. The last one continues in the background after its acknowledgment.
func (s state) interrupted() step { return s.steps[min(s.acknowledged, len(s.steps)-1)] }

// describe names the kind of a crash point, and is the same in every run.
func (s state) describe() string {
	file := regexp.MustCompile(`^[SC]-R.*|\d+`).ReplaceAllString(path.Base(s.after.paths[0]), "N")
	return s.interrupted().name + ":" + s.after.verb + ":" + file
}

func testCrashPoints(t *testing.T, s setup) {
	natstest.Scenario(t)
	states := captureStates(t, s)
	t.Logf("%d distinct states", len(states))
	if !*startsAll {
		states = selectSample(states, s)
	}
	if len(states) == 0 {
		t.Fatal("got no state to start")
	}

	sortByNovelty(states)

	queue := make(chan state)
	var working sync.WaitGroup
	for range *workers {
		own := s
		own.PeerAddrs = natstest.Addrs(t, s.Servers)
		working.Go(func() {
			for next := range queue {
				t.Run(fmt.Sprint(next.describe(), ":", next.number), func(t *testing.T) { testState(t, own, next) })
			}
		})
	}
	for _, next := range states {
		queue <- next
	}
	close(queue)
	working.Wait()
}

// captureStates returns each distinct pair of the victim's directory and the acknowledged steps.
func captureStates(t *testing.T, s setup) (states []state) {
	s.Root = must(filepath.EvalSymlinks(t.TempDir()))
	s.PeerAddrs = natstest.Addrs(t, s.Servers)
	var all []state
	traceChanges(t, natstest.Role(s), s.Root, func(c change, files tree) {
		acknowledged := len(files[progressFile].content)
		isRelevant := isWithin(c.paths[0], victim) || c.paths[0] == progressFile
		if isRelevant && acknowledged <= len(s.listSteps()) {
			all = append(all, state{len(all), c, maps.Clone(files), s.listSteps(), acknowledged})
		}
	})

	seen := map[string]bool{}
	for _, next := range all {
		key := fmt.Sprint(next.acknowledged, next.files.hashDir(victim))
		if !seen[key] {
			states = append(states, next)
		}
		seen[key] = true
	}
	return states
}

// sortByNovelty puts the first state of each kind before the second of any, so that a long run finds a fault early.
func sortByNovelty(states []state) {
	counts := map[string]int{}
	ranks := map[int]int{}
	for _, next := range states {
		kind := fmt.Sprint(next.describe(), strings.Contains(next.after.paths[0], "/_js_/"))
		ranks[next.number] = counts[kind]
		counts[kind]++
	}
	slices.SortStableFunc(states, func(a, b state) int { return ranks[a.number] - ranks[b.number] })
}

// selectSample returns the first state of each kind in which a change of several files is half done.
func selectSample(states []state, s setup) (sample []state) {
	pattern := regexp.MustCompile(`:(create:(_test_|meta.sum)|(rename|remove):(meta|msgs|N.key|N.blk))`)
	if s.Servers > 1 {
		pattern = regexp.MustCompile(`^(join|create|resize|delete).*:(rename|remove):meta.inf`)
	}
	if s.Overwrites {
		pattern = regexp.MustCompile(`^recover:.*:N.(key|blk)`)
	}
	if s.Transacts { // A transaction is half done between any two writes to a block. The first TTL updates the stream.
		pattern = regexp.MustCompile(`^(transact|collect):.*:N.blk|^expire:rename:meta`)
	}
	if s.Sends {
		pattern = regexp.MustCompile(`^send:.*:N.blk`)
	}

	seen := map[string]bool{}
	for _, next := range states {
		kind := next.describe()
		isNew := !seen[kind] || s.Transacts || s.Sends
		if isNew && pattern.MatchString(kind) {
			sample = append(sample, next)
		}
		seen[kind] = true
	}
	return sample
}

func testState(t *testing.T, s setup, crashed state) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	s.Root = t.TempDir()
	crashed.files.writeTo(s.Root)
	log := must(os.Create(filepath.Join(s.Root, "log")))
	defer log.Close()

	p := &program{setup: s, log: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	if crashed.acknowledged > 0 && crashed.number%2 == 0 { // A server that returns to a running cluster consults its peers first.
		p.headStart = 5 * time.Second
	}
	if s.NextKey != "" {
		p.oldKey = s.Key
		p.Key = s.NextKey
	}
	defer p.stopAll()
	err := p.recoverFrom(ctx, crashed)
	if err == nil && strings.Contains(string(must(os.ReadFile(log.Name()))), "partial batch") {
		err = errors.New("the log reports a partial batch, although the data is whole")
	}
	if err == nil {
		return
	}
	if errors.Is(err, embedded.ErrDamaged) && crashed.looksLikeDamage(s) {
		t.Logf("refused as documented: %v", err)
		return
	}

	report := fmt.Sprintf("after %v: %v\n%.5000s", crashed.after, err, must(os.ReadFile(log.Name())))
	if errors.Is(err, context.DeadlineExceeded) { // A busy machine can cause that.
		t.Error(report)
	} else {
		natstest.Violationf(t, "%s", report)
	}
	if *keepDir != "" {
		crashed.files.writeTo(must(os.MkdirTemp(*keepDir, fmt.Sprint(crashed.number, "-"))))
	}
}

// looksLikeDamage reports whether a state is the one that may be refused: an unencrypted configuration was replaced before
// the server had a copy of its predecessor, and no file shows that its checksum was about to follow.
func (s state) looksLikeDamage(of setup) bool {
	if of.Servers > 1 || of.Key != "" || s.interrupted().name != "resize again" {
		return false
	}

	const dir = victim + "/jetstream/$G/streams/S/"
	_, hasBegunChecksum := s.files[dir+"meta.sum.tmp"]
	return !hasBegunChecksum && strings.Contains(s.files[dir+"meta.inf"].content, fmt.Sprint(s.interrupted().want.maxBytes))
}
