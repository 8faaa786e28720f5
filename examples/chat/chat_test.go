package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"golang.org/x/sync/errgroup"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	natstest.AsProgram(main)
	natstest.Main(m)
}

// start starts the three processes and returns their addresses for browsers.
func start(t *testing.T) (processes []*exec.Cmd, servers []string) {
	t.Helper()
	ports := natstest.Addrs(t, 6)
	for !strings.HasSuffix(ports[5], strconv.Itoa(port(t, ports[0])+5)) { // Another program is using a port in the range.
		ports = natstest.Addrs(t, 6)
	}
	dir := t.TempDir()
	for i := range 3 {
		cmd := natstest.Command(t.Context(), "-port", strconv.Itoa(port(t, ports[0])), "-dir", dir, strconv.Itoa(i+1))
		cmd.Stderr = t.Output()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
		processes = append(processes, cmd)
	}
	return processes, ports[:3]
}

func port(t *testing.T, addr string) int {
	t.Helper()
	_, text, _ := strings.Cut(addr, ":")
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// client behaves like page.html.
type client struct {
	name    string
	servers []string
	since   uint64
	unsent  []string // Each text is also the ID of its message.
	sent    int      // how many of them were sent on this connection
	seen    []string
	users   []string
}

// run connects to any server, and to another one when the connection ends, until react returns true.
func (c *client) run(ctx context.Context, react func() bool) error {
	for pause := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-pause {
		query := url.Values{"name": {c.name}, "room": {"Café №1"}, "since": {strconv.FormatUint(c.since, 10)}}
		ws, _, err := websocket.Dial(ctx, "ws://"+c.servers[rand.IntN(len(c.servers))]+"/room?"+query.Encode(), nil)
		if err != nil {
			continue
		}
		c.sent = 0
		for done := false; err == nil && !done; {
			if done, err = c.step(ctx, ws, react); done {
				return ws.CloseNow()
			}
		}
		_ = ws.CloseNow()
	}
	return fmt.Errorf("%s has seen %d messages and %d users, and %q were not sent", c.name, len(c.seen), len(c.users), c.unsent)
}

func (c *client) step(ctx context.Context, ws *websocket.Conn, react func() bool) (done bool, err error) {
	for ; c.sent < len(c.unsent); c.sent++ {
		text := c.unsent[c.sent]
		if err := wsjson.Write(ctx, ws, map[string]string{"ID": text, "Text": text}); err != nil {
			return false, err
		}
	}
	var m struct {
		Seq            uint64
		ID             string
		Users, Servers []string
	}
	if err := wsjson.Read(ctx, ws, &m); err != nil {
		return false, err
	}
	if m.Seq == 0 {
		c.users, c.servers = m.Users, m.Servers
	} else {
		c.since = m.Seq
		c.seen = append(c.seen, m.ID)
		if i := slices.Index(c.unsent, m.ID); i >= 0 {
			c.unsent = slices.Delete(c.unsent, i, i+1)
			c.sent--
		}
	}
	return react(), nil
}

// 30 users talk as fast as they can, and one process is killed. All of them must see the same messages.
func TestCrashUnderLoad(t *testing.T) {
	natstest.Scenario(t)
	const users, texts = 30, 10 // texts of each user
	processes, servers := start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()

	// The ghost knows only the process that dies, so it does not come back.
	var all errgroup.Group
	haunt, banish := context.WithCancel(ctx)
	defer banish()
	ghost := &client{name: "ghost", servers: servers[:1]}
	all.Go(func() error {
		_ = ghost.run(haunt, func() bool { ghost.servers = servers[:1]; return false }) // It returns when haunt is canceled.
		return nil
	})
	want, clients := []string{"end"}, make([]*client, users)
	for i := range clients {
		c := &client{name: fmt.Sprint("user-", i), servers: servers[i%3:][:1]}
		clients[i] = c
		var mine []string
		for n := range texts {
			mine = append(mine, fmt.Sprintf("%s says %d", c.name, n))
		}
		want = append(want, mine...)
		all.Go(func() error {
			return c.run(ctx, func() bool {
				for len(mine) > 0 && len(c.unsent) < 3 && len(c.users) >= users {
					c.unsent, mine = append(c.unsent, mine[0]), mine[1:]
				}
				return slices.Contains(c.seen[max(0, len(c.seen)-1):], "end")
			})
		})
	}

	// The host kills the process halfway, and announces the end.
	host, killed := &client{name: "host", servers: servers[1:]}, time.Time{}
	err := host.run(ctx, func() bool {
		ghosts := slices.Contains(host.users, "ghost")
		switch {
		case killed.IsZero() && ghosts && len(host.seen) >= users*texts/4:
			killed = time.Now()
			if err := processes[0].Process.Kill(); err != nil {
				t.Error(err)
			}
		case !killed.IsZero() && !ghosts && len(host.users) == users+1 && len(host.seen) >= users*texts && len(host.unsent) == 0:
			host.unsent = []string{"end"}
		}
		return slices.Contains(host.seen, "end")
	})
	banish()
	if err := errors.Join(err, all.Wait()); err != nil {
		t.Fatal(err)
	}
	t.Logf("over %v after the crash", time.Since(killed))
	for _, c := range clients {
		if !slices.Equal(c.seen, host.seen) {
			t.Errorf("%s has seen %q\nand the host %q", c.name, c.seen, host.seen)
		}
	}
	slices.Sort(host.seen)
	slices.Sort(want)
	if !slices.Equal(host.seen, want) {
		t.Errorf("the messages are %q\nwant %q", host.seen, want)
	}
}

func TestNameAndRoomAreNeeded(t *testing.T) {
	for _, query := range []string{"", "?name=ann", "?room=lobby", "?name=&room=lobby", "?name=+&room=lobby", "?name=ann&room=" + strings.Repeat("x", 500)} {
		w := httptest.NewRecorder()
		new(chat).serve(w, httptest.NewRequestWithContext(t.Context(), "GET", "/room"+query, nil))
		if w.Code != http.StatusBadRequest {
			t.Errorf("%.50q: %s", query, w.Result().Status)
		}
	}
}
