package redis_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/redis"
)

// A directory can come from a file, with a line break. The server finds its place again.
func TestDirWithALineBreak(t *testing.T) {
	t.Parallel()
	r := startRedis(t)
	dir := filepath.Join(t.TempDir(), "data") + "\n"
	for range 2 {
		srv, err := redis.DialOrStart(within(t, 30*time.Second), r.url(), embedded.Config{Dir: dir})
		if err != nil {
			t.Fatal(err)
		}
		if err := srv.Close(); err != nil || !srv.Embedded() {
			t.Errorf("embedded: %v, %v", srv.Embedded(), err)
		}
	}
}

// Three servers cannot share a directory. Those that do not get it say so.
func TestThreeServersInOneDirectory(t *testing.T) {
	t.Parallel()
	r, dir := startRedis(t), t.TempDir()
	ctx, cancel := context.WithCancel(within(t, time.Minute))
	ended := make(chan error)
	for range 3 {
		go func() {
			srv, err := redis.DialOrStart(ctx, r.url(), embedded.Config{Dir: dir, Cluster: embedded.Cluster{Name: "shop"}})
			if err == nil {
				_ = srv.Close()
			}
			ended <- err
		}()
	}
	if err := <-ended; !errors.Is(err, embedded.ErrDirLocked) || !strings.Contains(err.Error(), dir) {
		t.Error(err)
	}
	cancel()
	for range 2 {
		if err := <-ended; err == nil {
			t.Error("a cluster has begun")
		}
	}
}
