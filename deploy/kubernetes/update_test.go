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

// fakeCluster replaces kubectl and the clock with shell functions. It reports the pods in PODS for PATIENCE seconds, and
// ends the script at its first change. Its budget allows an eviction while two pods are ready, and ignores Pending pods.
// Every container but "server" crashes.
const fakeCluster = `
sleep() {
	SECONDS=$((SECONDS + 500))
	[ "$SECONDS" -lt "$PATIENCE" ]
}
kubectl() {
	case "$*" in
	"get statefulset"*) echo default 2 2 3 new "$MIN_READY" server,agent ;;
	"get pods"*'@.name=="server"'*) echo "${PODS//NOW/$SECONDS}" ;;
	"get pods"*) echo "${PODS//False <none>/False CrashLoopBackOff}" ;;
	"create --raw"*)
		[[ $PODS == *True*True* || $PODS == *Pending* ]] || return
		echo "evict $(basename "${3%/eviction}")" >&2
		PATIENCE=0 ;;
	"delete pod"*)
		echo "delete $3" >&2
		PATIENCE=0 ;;
	esac
}
`

func TestUpdateWaitsAndRepairs(t *testing.T) {
	const (
		ready      = " <none> Running True <none> 1 1"
		flapping   = " <none> Running True <none> 1 NOW"
		unready    = " <none> Running False <none> 1 1"
		restarting = " <none> Running False <none> NOW 1"
		crashing   = " <none> Running False CrashLoopBackOff <none> 1"
		noSidecar  = " <none> Pending False <none> 1 1"

		// These times in seconds are long, so that real time does not matter.
		minReady = 1200
		catchUp  = 3200
	)

	functions := filepath.Join(t.TempDir(), "functions")
	if err := os.WriteFile(functions, []byte(fakeCluster), 0o600); err != nil {
		t.Fatal(err)
	}

	update := func(pods []string, patience int) string {
		var listing, changes strings.Builder
		for i, pod := range pods {
			fmt.Fprintf(&listing, "orders-%d %s\n", i, pod)
		}

		cmd := exec.CommandContext(t.Context(), "bash", "update.sh", "orders")
		cmd.Env = []string{
			"PATH=" + os.Getenv("PATH"), "BASH_ENV=" + functions, "PODS=" + listing.String(),
			fmt.Sprint("MIN_READY=", minReady), fmt.Sprint("TIMEOUT=", 5*catchUp), fmt.Sprint("PATIENCE=", patience),
		}
		cmd.Stderr = &changes
		if cmd.Run() == nil {
			changes.WriteString("success")
		}
		return strings.TrimSpace(changes.String())
	}

	for name, c := range map[string]struct {
		pods  []string
		after int
		want  string
	}{
		"a new pod is ready":        {[]string{"old" + ready, "old" + ready, "new" + ready}, minReady, "evict orders-1"},
		"a new pod flaps":           {[]string{"old" + ready, "old" + ready, "new" + flapping}, catchUp, ""},
		"the last pod is ready":     {[]string{"new" + ready, "new" + ready, "new" + ready}, minReady, "success"},
		"all are unready":           {[]string{"old" + unready, "old" + unready, "old" + unready}, minReady, "delete orders-2"},
		"the repair works":          {[]string{"old" + unready, "old" + unready, "new" + ready}, minReady, "delete orders-1"},
		"the repair needs a quorum": {[]string{"old" + unready, "old" + unready, "new" + unready}, catchUp, "delete orders-1"},
		"the repair cannot start":   {[]string{"old" + unready, "old" + unready, "new" + crashing}, catchUp, ""},
		"the repair keeps crashing": {[]string{"old" + unready, "old" + unready, "new" + restarting}, catchUp, ""},
		"an old pod still serves":   {[]string{"old" + unready, "old" + unready, "old" + ready}, catchUp, ""},
		"no sidecar can start":      {[]string{"old" + noSidecar, "old" + noSidecar, "old" + noSidecar}, minReady, "delete orders-2"},
		"one sidecar cannot start":  {[]string{"old" + ready, "old" + ready, "old" + noSidecar}, minReady, "delete orders-2"},
	} {
		if got := update(c.pods, c.after); got != "" {
			t.Errorf("%s: got %q within %d s, want no change", name, got, c.after)
		}
		if got := update(c.pods, c.after+1000); got != c.want {
			t.Errorf("%s: got %q after %d s, want %q", name, got, c.after, c.want)
		}
	}
}
