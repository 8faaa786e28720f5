package redis

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/setting"
)

const (
	serverKeyPrefix = "catga:nats"
	// renewInterval is how often a server renews its registration.
	renewInterval = time.Second
	// memoryTTL is how long the key of an in-memory server stays reserved after the server crashes.
	memoryTTL = 10 * time.Second
	// diskTTL is how long the key of a server with a data directory stays reserved after the server stops.
	diskTTL = 72 * time.Hour
	// minRedisUptime is how long Redis must have been up before a missing key counts as free. If Redis lost its keys in
	// a restart, running servers need this time to register again.
	minRedisUptime = 3 * renewInterval
)

// entry is the JSON value that describes a server in Redis. Other versions read it, so never rename a field.
type entry struct {
	Name   string // the server name, which is also saved in its data directory
	URL    string `json:",omitempty"` // the client URL; empty until the server is ready
	Route  string `json:",omitempty"` // the address that its cluster peers connect to
	Secret string `json:",omitempty"` // the password for clients and peers, unless Config sets one
}

// registration is the key and the entry of the server that runs in this process.
type registration struct {
	key string

	mu    sync.Mutex
	entry entry
	ttl   time.Duration
}

// registry stores the addresses of NATS servers in Redis, under one key per server.
type registry struct {
	db   *goredis.Client
	cfg  embedded.Config
	host string   // this machine's address on the route to Redis
	keys []string // one for each server

	vanishedSince time.Time // when checkPresence first found a subscriber without a key

	mu          sync.Mutex
	lastEntries []entry // the last reply from Redis that contained a client URL
}

func openRegistry(address string, cfg embedded.Config) (*registry, error) {
	if _, err := os.Stat(cfg.Dir); err != nil {
		cfg.Dir = setting.Clean(cfg.Dir) // Package embedded cleans the path in the same way.
	}
	address = strings.TrimSpace(address)
	if !strings.Contains(address, "://") && !strings.HasPrefix(address, "unix:/") {
		address = "redis://" + address
	}
	o, err := goredis.ParseURL(address)
	if err != nil {
		if hidden, ok := errors.AsType[*url.Error](err); ok { // A url.Error would reveal the password.
			err = hidden.Err
		}
		return nil, fmt.Errorf("%w: use host:port, or a URL such as redis://user:password@localhost:6379/0", err)
	}
	o.ContextTimeoutEnabled = true
	o.DialTimeout, o.DialerRetries = dialTimeout, 1 // The callers retry.
	r := &registry{db: goredis.NewClient(o), cfg: cfg, host: localHost(o.Addr), keys: []string{serverKeyPrefix}}
	if name := cfg.Cluster.Name; name != "" {
		r.keys = nil
		for i := range cmp.Or(cfg.Cluster.Servers, 3) {
			r.keys = append(r.keys, fmt.Sprintf("%s:%s:%d", serverKeyPrefix, name, i+1))
		}
	}
	return r, nil
}

// localHost returns the local IP address that the system would use to reach addr. It sends no packets.
func localHost(addr string) string {
	conn, err := net.Dial("udp", addr)
	if err != nil { // addr is a Unix socket, or a name that does not resolve yet.
		return "127.0.0.1"
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).IP.String()
}

// readServerName returns the name of the server that owns the data directory, or "" if there is none.
func readServerName(dir string) string {
	if dir == "" {
		return ""
	}
	var mark struct{ Server string }
	if text, err := os.ReadFile(filepath.Join(dir, "catga.json")); err == nil {
		_ = json.Unmarshal(text, &mark) // embedded.Start reports a corrupt file.
	}
	return mark.Server
}

// readEntries returns one entry per server key. The entry of a missing key is the zero value.
func (r *registry) readEntries(ctx context.Context) ([]entry, error) {
	values, err := r.db.MGet(ctx, r.keys...).Result()
	if err != nil {
		return nil, err
	}
	all := make([]entry, len(values))
	for i, v := range values {
		if text, ok := v.(string); ok {
			if err := json.Unmarshal([]byte(text), &all[i]); err != nil || all[i].Name == "" {
				return nil, fmt.Errorf("key %s was written by another program: "+
					"use another database, such as redis://host:6379/1", r.keys[i])
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// Keep the last known addresses if Redis has lost its keys.
	if slices.ContainsFunc(all, func(e entry) bool { return e.URL != "" }) {
		r.lastEntries = all
	}
	return all, nil
}

// claimKey returns the existing registration of the server named saved, or else claims a free key. It returns nil if
// all keys are taken.
func (r *registry) claimKey(ctx context.Context, saved string) (*registration, error) {
	all, err := r.readEntries(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(e entry) bool { return e.Name == saved }); i >= 0 && saved != "" {
		return &registration{key: r.keys[i], entry: all[i], ttl: diskTTL}, nil
	}
	free := slices.Index(all, entry{})
	if free < 0 {
		r.vanishedSince = time.Time{}
		return nil, nil
	}
	if err := r.checkUptime(ctx); err != nil {
		return nil, err
	}
	if err := r.checkPresence(ctx, all); err != nil {
		return nil, err
	}
	p := &registration{key: r.keys[free], ttl: memoryTTL, entry: entry{
		Name:   cmp.Or(saved, r.cfg.Name, "catga-"+strings.ToLower(rand.Text()[:10])),
		Secret: rand.Text(),
	}}
	for _, e := range all {
		p.entry.Secret = cmp.Or(e.Secret, p.entry.Secret)
	}
	// SET NX picks one winner among the processes that found the key free.
	err = r.db.SetArgs(ctx, p.key, p.entry.marshalJSON(), goredis.SetArgs{Mode: "NX", TTL: p.ttl}).Err()
	if errors.Is(err, goredis.Nil) {
		return nil, nil
	}
	return p, err
}

func (e entry) marshalJSON() string {
	text, _ := json.Marshal(e) // A struct of strings always encodes.
	return string(text)
}

// checkUptime returns errJustStarted if Redis started so recently that running servers may not have registered again.
func (r *registry) checkUptime(ctx context.Context) error {
	info, err := r.db.Info(ctx, "server").Result()
	if err != nil {
		return err
	}
	_, rest, _ := strings.Cut(info, "uptime_in_seconds:")
	line, _, _ := strings.Cut(rest, "\r")
	if n, err := strconv.Atoi(line); err == nil && time.Duration(n)*time.Second < minRedisUptime {
		return errJustStarted
	}
	return nil
}

var errJustStarted = fmt.Errorf("the Redis server has just started: running NATS servers have %v to register again",
	minRedisUptime)

// registerScript stores an entry if the key is free or belongs to the same server. Otherwise it returns the entry of
// the current owner.
var registerScript = goredis.NewScript(`
local old = redis.call('GET', KEYS[1])
if old and cjson.decode(old).Name ~= ARGV[1] then return old end
redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3])
return ''`)

// updateRegistration applies change to the registration and writes the result to Redis.
func (r *registry) updateRegistration(ctx context.Context, p *registration, change func(*registration)) error {
	p.mu.Lock()
	change(p)
	e, ttl := p.entry, p.ttl
	p.mu.Unlock()
	other, err := registerScript.Run(ctx, r.db, []string{p.key}, e.Name, e.marshalJSON(), ttl.Milliseconds()).Text()
	if err != nil {
		return err
	}
	if other != "" {
		return fmt.Errorf("another server took over key %s while this one could not renew it: "+
			"restart this process so that it connects to that server", p.key)
	}
	return nil
}

// renewRegistration renews the registration until ctx is canceled. Failures are only logged, because the server does
// not depend on Redis.
func (r *registry) renewRegistration(ctx context.Context, p *registration, presence *goredis.PubSub) {
	defer presence.Close()
	out := outageLog{log: r.cfg.Log, operation: "redis: register NATS server"}
	tick := time.NewTicker(renewInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		attempt, cancel := context.WithTimeout(ctx, renewInterval)
		err := r.updateRegistration(attempt, p, func(*registration) {})
		if err == nil {
			renewPresence(attempt, presence)
		}
		cancel()
		out.recordAttempt(ctx, err)
	}
}

// releaseRegistration frees the key for another server. If that fails, the key still expires after its TTL.
func (r *registry) releaseRegistration(p *registration) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	_ = r.updateRegistration(ctx, p, func(p *registration) { p.ttl = time.Millisecond })
}
