package natsconn

import (
	"cmp"
	"iter"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/catga/catga-go/internal/natsio/resolve"
)

// Some custom dialers need the host name, such as a proxy that resolves it in another network. Others need an address, or
// would always reach the first server behind a name. Nothing tells them apart, so a dialer is offered both forms in turn. The
// name comes first, so that DNS does not learn of it as long as it works.

// dialCustom offers the forms of a host:port to the custom dialer until it opens a socket.
func (d *dialer) dialCustom(network, hostPort string) (net.Conn, error) {
	if d.skipsLookup || !hasName(hostPort) {
		d.offers.recordBypass()
		return d.dialAddr(network, hostPort)
	}

	var failures []error
	for target, lookupErr := range d.listOffers(hostPort) {
		if lookupErr != nil {
			failures = append(failures, lookupErr)
			break
		}

		d.offers.recordOffer(target)
		conn, err := d.dialAddr(network, target)
		if err == nil {
			return conn, nil
		}

		failures = append(failures, err)
		if isTimeout(err) { // The other servers must not wait for one timeout per form. The next attempt continues here.
			break
		}
	}

	if len(failures) == 1 {
		return nil, failures[0]
	}
	return nil, &offersError{failures}
}

// listOffers yields a host:port and its addresses in the order in which to try them, and starts no lookup until it needs them.
// If that lookup is still pending, its error comes last, and makes the attempt worth repeating. A failed lookup is not
// reported, because the dialer may not need DNS.
func (d *dialer) listOffers(hostPort string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		isNameFirst := d.offers.startsWithName(hostPort)
		if isNameFirst && !yield(hostPort, nil) {
			return
		}

		targets, err := d.listAddrs(hostPort, d.names.LookupBriefly)
		if !isNameFirst {
			targets = append(targets, hostPort)
		}

		d.offers.sortByTurn(targets)
		for _, target := range targets {
			if !yield(target, nil) {
				return
			}
		}

		if resolve.IsPending(err) {
			yield("", err)
		}
	}
}

func hasName(hostPort string) bool {
	host, _, err := net.SplitHostPort(hostPort)
	return err == nil && resolve.IsName(host)
}

// offerHistory remembers the targets that a custom dialer was given. An open socket proves nothing, because the kernel of a
// hung server accepts connections too, so each offer counts as failed until a login follows. It is safe for concurrent use.
type offerHistory struct {
	prefersAddrs atomic.Bool // The last offer that led to a login was an address.

	mu     sync.Mutex
	failed []string // the distinct offers since the last login, oldest first
	latest string   // the offer of the current attempt, or "" if that had no choice
}

func (h *offerHistory) recordOffer(target string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.failed = slices.DeleteFunc(h.failed, func(earlier string) bool { return earlier == target })
	h.failed = append(h.failed, target)
	h.latest = target
}

// recordBypass records an attempt whose target has only one form, so that its success says nothing about the dialer.
func (h *offerHistory) recordBypass() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest = ""
}

func (h *offerHistory) recordLogin() {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.failed = nil
	if h.latest != "" {
		h.prefersAddrs.Store(!hasName(h.latest))
	}
}

func (h *offerHistory) startsWithName(hostPort string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.prefersAddrs.Load() && !slices.Contains(h.failed, hostPort)
}

// needsAddrs reports whether the next attempt may begin with an address.
func (h *offerHistory) needsAddrs() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.prefersAddrs.Load() || len(h.failed) > 0
}

// sortByTurn puts the untried targets first, and then those whose failure is oldest.
func (h *offerHistory) sortByTurn(targets []string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	slices.SortStableFunc(targets, func(a, b string) int {
		return cmp.Compare(slices.Index(h.failed, a), slices.Index(h.failed, b))
	})
}

// offersError holds the failures of one attempt. Any of them can be that of the form which the dialer understands.
type offersError struct{ failures []error }

func (e *offersError) Unwrap() []error { return e.failures }

func (e *offersError) Error() string {
	var texts []string
	for _, err := range e.failures {
		texts = append(texts, err.Error())
	}
	return strings.Join(slices.Compact(texts), "; ")
}
