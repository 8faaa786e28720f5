package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

const ready = `is ready at (nats://\S+)\.\n`

func TestServe(t *testing.T) {
	natstest.Scenario(t)
	dir := filepath.Join(t.TempDir(), "data")
	one := begin(t, "serve", "--addr", "127.0.0.1:0", "--dir", dir)
	s := &shop{url: one.until(t, ready)}
	put(t, s.url, "kept")

	addr := strings.TrimPrefix(s.url, "nats://")
	s.want(t, 2, `another program listens on `+addr+`.*--addr`, "serve", "--addr", addr, "--dir=")
	s.want(t, 2, `directory .* is in use.*--dir`, "serve", "--addr", "127.0.0.1:0", "--dir", dir)
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s.want(t, 2, `directory .* cannot be used.*--dir`, "serve", "--addr", "127.0.0.1:0", "--dir", filepath.Join(file, "data"))

	// Nothing that a server has is lost if it ends, or if a backup moves it to another one.
	backup := filepath.Join(t.TempDir(), "backup")
	s.want(t, 0, `^Backup written to .*backup.\n$`, "backup", backup)
	s.want(t, 2, `is not empty`, "backup", backup)
	s.want(t, 2, `restore: `, "restore", backup) // the stream exists
	s.want(t, 2, `invalid number of replicas`, "replicate", "all")
	s.want(t, 2, `cannot have 3 replicas`, "replicate", "3")
	s.want(t, 2, `not part of a cluster`, "remove")
	if code := one.stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	one = begin(t, "serve", "--addr", "127.0.0.1:0", "--dir", dir)
	other := begin(t, "serve", "--addr", "127.0.0.1:0", "--dir", filepath.Join(t.TempDir(), "other"))
	s = &shop{url: other.until(t, ready)}
	s.want(t, 0, `^Restored `, "restore", backup)
	for _, url := range []string{one.until(t, ready), s.url} {
		if text := get(t, url); text != "kept" {
			t.Errorf("%s has %q", url, text)
		}
	}
}

// Environment variables are as good as flags, and flags win.
func TestServeFromTheEnvironment(t *testing.T) {
	natstest.Scenario(t)
	dir := t.TempDir()
	for name, value := range map[string]string{
		"CATGA_ADDR": "127.0.0.1:0", "CATGA_DIR": dir, "CATGA_TOKEN": "secret", "CATGA_NAME": "from-the-environment", "CATGA_SYNC_EVERY": "1s",
	} {
		t.Setenv(name, value)
	}
	b := begin(t, "serve", "--name", "from-the-flag")
	url := b.until(t, `from-the-flag `+ready)
	if !strings.Contains(b.String(), dir) {
		t.Errorf("it does not use %s", dir)
	}
	s := &shop{url: url}
	s.want(t, 3, `Authorization`, "status")
	s.url = strings.Replace(url, "//", "//secret@", 1)
	s.want(t, 3, `there is no cluster`, "status")
	t.Setenv("CATGA_SYNC_EVERY", "soon")
	s.want(t, 2, `CATGA_SYNC_EVERY is "soon"`, "serve")
}

// Docker passes on the quotes of an env file, and YAML the line breaks of a text.
func TestServeFromAnEnvFile(t *testing.T) {
	natstest.Scenario(t)
	t.Chdir(t.TempDir())
	for name, value := range map[string]string{
		"CATGA_ADDR": `"127.0.0.1:0"`, "CATGA_DIR": `"data"`, "CATGA_NAME": `""`, "CATGA_SYNC_EVERY": `"1s"`, "CATGA_MAX_STORE": "'1000000'\n",
	} {
		t.Setenv(name, value)
	}
	b := begin(t, "serve")
	b.until(t, ready)
	b.until(t, `Ctrl-C`)
	if _, err := os.Stat("data"); err != nil {
		t.Errorf("messages are not kept in the directory without quotes: %v", err)
	}
	b.stop()
	t.Setenv("CATGA_PEERS", "a:1,\nb:1,\nc:1\n")
	s := &shop{}
	if r := s.run(t, "serve", "--peer-addr", "x"); !strings.Contains(r.out, "Waiting for the other servers: a:1, b:1, c:1\n") {
		t.Errorf("%+v", r)
	}
}

func TestServeRefusesToExposeOrSplitItsData(t *testing.T) {
	t.Chdir(t.TempDir())
	s := &shop{}
	s.want(t, 2, `needs a login.*CATGA_TOKEN`, "serve", "--addr", "192.0.2.1:4222")
	s.want(t, 2, `CATGA_PEERS is not set`, "serve", "--secret", "s")
	for _, flag := range []string{"--peers", "--encryption-key", "--operator-password"} {
		s.want(t, 2, flag+` is empty`, "serve", flag, "")
	}

	t.Setenv("CATGA_PEERS", `""`)
	t.Setenv("CATGA_ENCRYPTION_KEY", "")
	s.want(t, 2, `CATGA_PEERS is empty.*CATGA_ENCRYPTION_KEY is empty`, "serve")
}

// Three servers lose one and then another one, and are mended from a terminal.
func TestServeThree(t *testing.T) {
	natstest.Scenario(t)
	peers, dir := natstest.Addrs(t, 3), t.TempDir()
	var servers []*background
	for i, name := range []string{"m1", "m2", "m3"} {
		servers = append(servers, begin(t, "serve", "--name", name, "--addr", "127.0.0.1:0", "--dir", filepath.Join(dir, name),
			"--peer-addr", peers[i], "--peers", strings.Join(peers, ",")))
	}
	s := &shop{url: servers[0].until(t, ready)}
	for _, b := range servers[1:] {
		b.until(t, ready)
	}
	put(t, s.url, "kept")
	s.want(t, 0, `^Every stream has at least 3 replicas.\n$`, "replicate", "3")
	s.want(t, 0, `(?s)m1 +up.*m2 +up.*m3 +up`, "remove")
	s.want(t, 2, `m3 is connected: close it first`, "remove", "m3", "--yes")

	servers[2].stop()
	s.want(t, 0, `(?s)m1 +up.*m2 +up`, "remove", "m3", "--yes")
	if d := document[[]server](t, s, 0, "remove"); len(d) != 2 {
		t.Errorf("servers %+v", d)
	}
	servers[1].stop()
	s.want(t, 0, `m1 +up`, "remove", "m2", "--yes", "--force")
	if text := get(t, s.url); text != "kept" {
		t.Errorf("the last server has %q", text)
	}
}

// Who has waited in vain for catga remove, and ended it, can use the next command at once.
func TestRemoveAfterCtrlC(t *testing.T) {
	natstest.Scenario(t)
	peers, dir := natstest.Addrs(t, 3), t.TempDir()
	var servers []*background
	for i, name := range []string{"m1", "m2", "m3"} {
		servers = append(servers, begin(t, "serve", "--name", name, "--addr", "127.0.0.1:0", "--dir", filepath.Join(dir, name),
			"--peer-addr", peers[i], "--peers", strings.Join(peers, ",")))
	}
	s := &shop{url: servers[0].until(t, ready)}
	for _, b := range servers[1:] {
		b.until(t, ready)
		b.stop()
	}
	nc := natstest.Dial(t, s.url)
	asked, err := nc.SubscribeSync(removeSubject)
	if err == nil {
		err = nc.Flush() // or the first request can come before the subscription
	}
	if err != nil {
		t.Fatal(err)
	}
	inVain := begin(t, "remove", "m2", "--yes", "--server", s.url)
	inVain.until(t, "2 of 3 servers are lost")
	for range 2 { // which servers there are, and the removal
		if _, err := asked.NextMsg(20 * time.Second); err != nil {
			t.Fatal(err)
		}
	}
	inVain.stop()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if r := catga(ctx, "", "remove", "--server", s.url); r.code != 0 || !matches(`(?s)m1 +up.*m2 +lost.*m3 +lost`, r.out) {
		t.Errorf("%+v", r)
	}
}

func bucket(t *testing.T, url string) jetstream.KeyValue {
	t.Helper()
	js, err := jetstream.New(natstest.Dial(t, url))
	if err != nil {
		t.Fatal(err)
	}
	var kv jetstream.KeyValue
	natstest.Eventually(t, "there is a bucket", func() bool {
		kv, err = js.CreateOrUpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "notes"})
		return err == nil
	})
	return kv
}

func put(t *testing.T, url, text string) {
	t.Helper()
	if _, err := bucket(t, url).PutString(t.Context(), "note", text); err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, url string) string {
	t.Helper()
	e, err := bucket(t, url).Get(t.Context(), "note")
	if err != nil {
		t.Fatal(err)
	}
	return string(e.Value())
}
