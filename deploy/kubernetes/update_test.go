//go:build unix

package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// fakeKubectl reports the pods in PODS, and prints each change to standard error.
const fakeKubectl = `#!/bin/sh
case "$1 $2" in
"get statefulset") echo default 2 2 3 new ;;
"get pods") echo "$PODS" ;;
"create --raw") echo "evict $(basename "${3%/eviction}")" >&2 ;;
"delete pod") echo "delete $3" >&2 ;;
esac
`

func TestUpdateKeepsTheQuorum(t *testing.T) {
	const (
		ready    = " <none> Running True <none>"
		unready  = " <none> Running False <none>"
		crashing = " <none> Running False CrashLoopBackOff"
		pending  = " <none> Pending <none> <none>"
		stopping = " today Running True <none>"
	)

	// The failing sleep stops the script after its first round.
	bin := t.TempDir()
	for name, script := range map[string]string{"kubectl": fakeKubectl, "sleep": "#!/bin/sh\nexit 1\n"} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	for name, c := range map[string]struct {
		pods []string
		want string
	}{
		"all are ready":          {[]string{"old" + ready, "old" + ready, "new" + ready}, "evict orders-1"},
		"a server is down":       {[]string{"old" + unready, "old" + ready, "old" + ready}, "evict orders-0"},
		"a server is stopping":   {[]string{"old" + stopping, "old" + ready, "old" + ready}, ""},
		"a server is missing":    {[]string{"old" + ready, "old" + ready}, ""},
		"the new image is bad":   {[]string{"old" + ready, "old" + ready, "new" + pending}, ""},
		"a bad image was undone": {[]string{"new" + ready, "old" + crashing, "old" + pending}, "delete orders-2\ndelete orders-1"},
		"all are updated":        {[]string{"new" + ready, "new" + ready, "new" + ready}, "success"},
	} {
		pods := []string{"orders-db-0 other" + pending}
		for i, pod := range c.pods {
			pods = append(pods, fmt.Sprintf("orders-%d %s", i, pod))
		}

		var changes strings.Builder
		cmd := exec.CommandContext(t.Context(), "bash", "update.sh", "orders")
		cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "PODS=" + strings.Join(pods, "\n")}
		cmd.Stderr = &changes
		if cmd.Run() == nil {
			changes.WriteString("success")
		}

		if got := strings.TrimSpace(changes.String()); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
