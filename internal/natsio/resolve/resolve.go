// Package resolve looks up the host names of NATS servers, for clients, lifelines, probes and routes.
//
// A lost query or a dead name server delays a lookup by 5 s, which is longer than any attempt to connect. Lookups
// therefore run in the background and outlast their callers, who fall back to the last known addresses meanwhile.
package resolve

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A reconnect gives DNS very little time. nats.go dials while it holds the lock of the connection, so a slower lookup
// continues in the background while Catga dials the last known addresses.

const (
	// maxAge is how long an address remains a fallback after DNS has returned it, or after its last successful use.
	// The address of a pod that is gone is eventually given to another pod.
	maxAge = 2 * time.Minute
	// UseInterval is how often the owner of a working connection should call [Resolver.MarkUsed].
	UseInterval = 10 * time.Second

	// fallbackDelay is how long a name server may be silent before Lookup returns the last known addresses.
	fallbackDelay = 100 * time.Millisecond
	// briefDelay is how long after the start of a lookup LookupBriefly waits for it. A working name server needs less.
	briefDelay = 20 * time.Millisecond
	// freshAge is how long LookupBriefly reuses a lookup. It covers the usual delay before a reconnect.
	freshAge = 200 * time.Millisecond
	// hedgeDelay is the age of a lookup at which its query counts as lost, and another lookup starts beside it.
	hedgeDelay = time.Second
	// lookupTimeout allows for a dead name server in combination with a long list of search domains.
	lookupTimeout = time.Minute
)

// pendingText describes a lookup that has not finished.
const pendingText = "no response from the DNS server"

// Resolver remembers the addresses of host names. The zero value is ready to use, and is safe for concurrent use.
type Resolver struct {
	// Base performs the lookups. The default is net.DefaultResolver.
	Base *net.Resolver

	mu    sync.Mutex
	names map[string]*entry
}

// entry is the state of one name.
type entry struct {
	addrs []address
	err   error // of the last lookup that has finished

	// Lookups are numbered, so that a late answer cannot replace a newer one.
	started, answered int
	startedAt         time.Time     // when the newest lookup began
	silentSince       time.Time     // when the first lookup after the last result began; zero if none has
	finished          chan struct{} // closed and replaced whenever a lookup finishes
}

type address struct {
	ip        string
	confirmed time.Time
}

// IsName reports whether host needs a lookup.
func IsName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil
}

// IsUnanswered reports whether err comes from a lookup that leaves open whether the name exists.
func IsUnanswered(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && !dns.IsNotFound
}

// IsPending reports whether err comes from a lookup that continues in the background.
func IsPending(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.Err == pendingText
}

// Lookup returns the IP addresses of host, or the last known ones if DNS is slow or fails. Without such a fallback, it
// waits for an answer until ctx is done. A nil Resolver remembers nothing between calls.
func (r *Resolver) Lookup(ctx context.Context, host string) ([]string, error) {
	if !IsName(host) {
		return []string{host}, nil
	}
	if r == nil {
		r = new(Resolver)
	}

	for {
		finished, silence := r.startLookup(ctx, host)
		wait := hedgeDelay
		if ips, err := r.Peek(host); err == nil {
			wait = fallbackDelay - silence
			if wait <= 0 {
				return ips, nil
			}
		}

		select {
		case <-time.After(wait):
		case <-finished:
			return r.Peek(host)
		case <-ctx.Done():
			if ips, err := r.Peek(host); err == nil {
				return ips, nil
			}
			return nil, newTimeoutError(host)
		}
	}
}

// LookupBriefly is like [Resolver.Peek], but first starts a lookup unless one has just begun, and gives that lookup 20 ms.
// It is for a caller that blocks others while it waits, and tries again later.
func (r *Resolver) LookupBriefly(ctx context.Context, host string) ([]string, error) {
	if !IsName(host) {
		return []string{host}, nil
	}

	if _, age := r.inspectLookup(host); age >= freshAge {
		r.startLookup(ctx, host)
	}

	if pending, age := r.inspectLookup(host); pending != nil && age < briefDelay {
		select {
		case <-pending:
		case <-time.After(briefDelay - age):
		case <-ctx.Done():
		}
	}
	return r.Peek(host)
}

// inspectLookup returns the age of the newest lookup and, if a result is due, a channel that the result closes.
func (r *Resolver) inspectLookup(host string) (pending <-chan struct{}, age time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	e := r.ensureEntry(host)
	if !e.silentSince.IsZero() {
		pending = e.finished
	}
	return pending, time.Since(e.startedAt)
}

// Refresh starts lookups in the background, whose results later calls of [Resolver.Peek] return.
func (r *Resolver) Refresh(ctx context.Context, hosts ...string) {
	for _, host := range hosts {
		if IsName(host) {
			r.startLookup(ctx, host)
		}
	}
}

// Peek returns the known IP addresses of host, or the reason why there are none. It does not block.
func (r *Resolver) Peek(host string) (ips []string, _ error) {
	if !IsName(host) {
		return []string{host}, nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	e := r.ensureEntry(host)
	for _, a := range e.addrs {
		if time.Since(a.confirmed) < maxAge {
			ips = append(ips, a.ip)
		}
	}
	if len(ips) == 0 {
		return nil, cmp.Or(e.err, newTimeoutError(host))
	}
	return ips, nil
}

// MarkUsed keeps ip as a fallback, because this process is logged in to a server at that address.
func (r *Resolver) MarkUsed(ip string) {
	if r == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	for _, e := range r.names {
		if i := slices.IndexFunc(e.addrs, func(a address) bool { return a.ip == ip }); i >= 0 {
			e.addrs[i].confirmed = time.Now()
		}
	}
}

// ensureEntry requires the lock.
func (r *Resolver) ensureEntry(host string) *entry {
	if r.names == nil {
		r.names = map[string]*entry{}
	}
	if r.names[host] == nil {
		r.names[host] = &entry{finished: make(chan struct{})}
	}
	return r.names[host]
}

// startLookup starts a lookup unless a recent one is pending. It returns a channel that the next result closes, and for
// how long a result has been due.
func (r *Resolver) startLookup(ctx context.Context, host string) (finished <-chan struct{}, silence time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	e := r.ensureEntry(host)
	if e.silentSince.IsZero() || time.Since(e.startedAt) >= hedgeDelay {
		e.started++
		e.startedAt = time.Now()
		e.silentSince = cmp.Or(e.silentSince, e.startedAt)

		number := e.started
		base := cmp.Or(r.Base, net.DefaultResolver)
		go func() { // Nothing waits for it, because neither Go's resolver nor that of libc can abort a query.
			ips, err := queryHost(context.WithoutCancel(ctx), base, host)
			r.recordResult(e, number, ips, err)
		}()
	}
	return e.finished, time.Since(e.silentSince)
}

func (r *Resolver) recordResult(e *entry, number int, ips []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if number < e.answered {
		return
	}

	if err == nil || isNotFound(err) {
		e.answered = number
		e.addrs = nil
		for _, ip := range ips {
			e.addrs = append(e.addrs, address{ip: ip, confirmed: time.Now()})
		}
	}

	e.err = err
	e.silentSince = time.Time{}
	close(e.finished)
	e.finished = make(chan struct{})
}

func queryHost(ctx context.Context, base *net.Resolver, host string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	began := time.Now()
	ips, err := base.LookupHost(ctx, host)
	if !isNotFound(err) || time.Since(began) < hedgeDelay {
		return ips, err
	}

	// Go also reports "no such host" if the query for the right search domain has timed out, and the others have found
	// nothing. StrictErrors reveals that, but cannot be the default: it fails if a name server ignores queries for IPv6.
	strict := net.Resolver{PreferGo: base.PreferGo, Dial: base.Dial, StrictErrors: true}
	return strict.LookupHost(ctx, host)
}

func isNotFound(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}

func newTimeoutError(host string) error {
	return &net.DNSError{Name: host, Err: pendingText, IsTimeout: true}
}
