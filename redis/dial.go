package redis

import (
	"context"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"time"
)

// lookupTimeout limits how long a NATS connection attempt waits for Redis.
const lookupTimeout = 300 * time.Millisecond

// Dial implements nats.CustomDialer. It looks up the registered servers first, so that clients can reconnect to a
// server that restarted at a different address.
func (r *registry) Dial(network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	_, _ = r.readEntries(ctx) // If Redis is down, the last known addresses are used.
	cancel()
	var hosts []string
	for _, server := range r.serverURLs() {
		if u, err := url.Parse(server); err == nil {
			hosts = append(hosts, u.Host)
		}
	}
	if len(hosts) > 0 && !slices.Contains(hosts, addr) {
		addr = hosts[rand.IntN(len(hosts))]
	}
	return net.DialTimeout(network, addr, dialTimeout)
}

// serverURLs returns the last known client URLs of the registered servers.
func (r *registry) serverURLs() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var urls []string
	for _, e := range r.lastEntries {
		if e.URL != "" {
			urls = append(urls, e.URL)
		}
	}
	return urls
}

// currentSecret returns the token that clients authenticate with. nats.go calls it after each Dial.
func (r *registry) currentSecret() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.lastEntries {
		if e.URL != "" {
			return e.Secret
		}
	}
	return ""
}
