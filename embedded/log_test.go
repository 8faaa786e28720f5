package embedded

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

// count returns how many messages contain text.
func (r records) count(text string) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, line := range *r.texts {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

func TestLogOfALostServer(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	cfgs := configs(t, 3)
	log := records{mu: new(sync.Mutex), texts: new([]string)}
	cfgs[0].Log = slog.New(log)
	servers := startAll(t, cfgs)
	lost, before := "dial tcp "+cfgs[2].Cluster.Addr, log.count(routeAttemptText)
	if err := servers[2].Close(); err != nil {
		t.Fatal(err)
	}
	// On a busy machine, the log may have said so at the start.
	natstest.Eventually(t, "the log names the lost server", func() bool { return log.count(lost) > 0 })
	startAll(t, cfgs[2:]) // meanwhile, four connections try again each second
	if n := log.count(routeAttemptText) - before; n > 1 {
		t.Errorf("%d lines about one lost server", n)
	}
	if n := log.count("Plaintext passwords"); n > 0 {
		t.Error("a warning about passwords that nobody has set")
	}
}

func TestLogKeepsWhatDiffers(t *testing.T) {
	r := records{mu: new(sync.Mutex), texts: new([]string)}
	l := newServerLog(slog.New(r), "a", nil)
	const format = "Error trying to connect to route (attempt %v): %v"
	for _, host := range []string{"b", "b", "c", "b"} {
		l.Errorf(format, 1, errors.New(host))
	}
	if n := r.count(routeAttemptText); n != 3 {
		t.Errorf("%d lines about connections, want 3", n)
	}
	for range 2 {
		l.Errorf("disk failed")
	}
	if n := r.count("disk failed"); n != 2 {
		t.Errorf("%d lines about the disk, want 2", n)
	}
}

func TestPlaintextPasswordsOfUsersAreLogged(t *testing.T) {
	natstest.Scenario(t)
	const hash = "$2a$04$Ax8GoxrQecR2Q3WuEcqyL.5Y8gAtAgBVkzvKYxibozN65aT0hNrvC"
	for password, want := range map[string]int{"open": 1, hash: 0} {
		log := records{mu: new(sync.Mutex), texts: new([]string)}
		start(t, Config{Addr: "127.0.0.1:0", Users: []User{{Name: "u", Password: password}}, Log: slog.New(log)})
		if n := log.count("Plaintext passwords"); n != want {
			t.Errorf("password %s: %d warnings, want %d", password, n, want)
		}
	}
}
