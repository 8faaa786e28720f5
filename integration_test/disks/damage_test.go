//go:build long

package disks

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestRandomDamageLosesNothing(t *testing.T) {
	natstest.Slow(t)
	for n, name := range []string{"plain", "encrypted"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			random := newRand(t, n)
			all := newMachines(t, 3, []string{"CATGA_ENCRYPTION_KEY=secret"}[:n]...)
			start(all...)
			l := openLedger(t, all)
			for _, m := range all { // A clean stop compacts the Raft logs.
				m.stop(os.Interrupt)
				start(m)
			}
			for round := range *rounds {
				for range 5 {
					l.write(random.IntN(accounts))
				}
				m, how := all[random.IntN(3)], []os.Signal{os.Interrupt, os.Kill}[random.IntN(2)]
				m.stop(how)
				t.Logf("round %d: %s, %v, %s", round+1, m.name, how, damageFile(random, m.dir))
				for range random.IntN(3) {
					l.write(random.IntN(accounts))
				}
				start(m)
				t.Logf("repaired: %v", m.findAlarm() != "")
				l.elect(m)
				l.audit()
			}
		})
	}
}

// damageFile picks a block of messages in half of the calls, and otherwise any file.
func damageFile(random *rand.Rand, dir string) string {
	var files []string
	onlyBlocks := random.IntN(2) == 0
	must(0, fs.WalkDir(os.DirFS(dir), ".", func(file string, entry fs.DirEntry, err error) error {
		isBlock := strings.Contains(file, "/streams/") && strings.HasSuffix(file, ".blk")
		switch {
		case file == "catga.damaged":
			return fs.SkipDir
		case err != nil, entry.IsDir(), onlyBlocks && !isBlock:
		case must(entry.Info()).Size() > 0:
			files = append(files, file)
		}
		return err
	}))
	name := files[random.IntN(len(files))]
	file := filepath.Join(dir, name)
	content := must(os.ReadFile(file))
	at, size := random.IntN(len(content)), len(content)
	kind := []string{"remove", "truncate", "flip", "zero"}[random.IntN(4)]
	switch kind {
	case "remove":
		must(0, os.Remove(file))
		return "remove " + name
	case "truncate":
		content = content[:at]
	case "flip":
		content[at] ^= 1 << random.IntN(8)
	case "zero":
		clear(content[at:min(at+4096, size)])
	}
	must(0, os.WriteFile(file, content, 0o600))
	return fmt.Sprintf("%s %s at %d of %d", kind, name, at, size)
}

func TestKillsRaiseNoAlarm(t *testing.T) {
	natstest.Slow(t)
	for name, all := range map[string]struct {
		count int
		env   []string
	}{"clustered": {3, nil}, "standalone": {1, nil}, "encrypted": {1, []string{"CATGA_ENCRYPTION_KEY=secret"}}} {
		t.Run(name, func(t *testing.T) { crashUnderLoad(t, newMachines(t, all.count, all.env...), func(*machine) {}) })
	}
}
