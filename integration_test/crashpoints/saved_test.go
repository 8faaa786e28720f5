//go:build long && linux && (amd64 || arm64)

package crashpoints

import (
	"encoding/json"
	"os"
	"path"
	"sync"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// In this state, the first leader has listed a second server, but has not logged the addition. It is saved because a trace
// contains it only by chance, unless the victim is that leader.
func TestPeerIsAdmittedAfterItsAdditionWasInterrupted(t *testing.T) {
	natstest.Scenario(t)
	var saved map[string][]byte
	must(0, json.Unmarshal(must(os.ReadFile("testdata/interrupted-addition.json")), &saved))

	files := tree{}
	for name, content := range saved {
		files[name] = entry{content: string(content)}
		files[path.Dir(name)] = entry{isDir: true}
	}

	// The state matters only if the same server is elected again.
	var starts sync.WaitGroup
	for range 8 {
		s := setup{Servers: 3, PeerAddrs: natstest.Addrs(t, 3)}
		starts.Go(func() {
			t.Run("start", func(t *testing.T) { testState(t, s, state{files: files, steps: s.listSteps()}) })
		})
	}
	starts.Wait()
}
