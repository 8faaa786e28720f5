package resolve

import (
	"context"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

const host = "nats.test."

// withNameServer runs a test in fake time, with a name server that resolves host to 127.0.0.1.
func withNameServer(t *testing.T, test func(*testing.T, *natstest.NameServer, *Resolver)) {
	t.Helper()
	dns := new(natstest.NameServer)
	dns.Set(host, "127.0.0.1")
	_, _ = dns.Resolver().LookupHost(t.Context(), host) // Package net must create its global channels outside the bubble.

	natstest.Bubble(t, func(t *testing.T) {
		test(t, dns, &Resolver{Base: dns.Resolver()})
		time.Sleep(lookupTimeout) // The abandoned lookups finish.
	})
}

func expectLookup(t *testing.T, r *Resolver, want string, within time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()

	began := time.Now()
	ips, err := r.Lookup(ctx, host)
	got := strings.Join(ips, ",")
	if IsUnanswered(err) {
		got = "unanswered"
	} else if err != nil {
		got = "gone"
	}

	if took := time.Since(began); got != want || took > within {
		t.Errorf("Lookup() = %s (%v) after %v, want %s within %v", got, err, took, want, within)
	}
}

func TestAnswerReplacesKnownAddresses(t *testing.T) {
	withNameServer(t, func(t *testing.T, dns *natstest.NameServer, r *Resolver) {
		expectLookup(t, r, "127.0.0.1", 0)

		dns.Set(host, "127.0.0.2")
		expectLookup(t, r, "127.0.0.2", 0)

		dns.Set(host)
		expectLookup(t, r, "gone", 0)

		dns.SetLoss(1)
		r.MarkUsed("127.0.0.2")
		expectLookup(t, r, "unanswered", time.Minute)
	})
}

func TestFallbackExpiresUnlessItIsUsed(t *testing.T) {
	withNameServer(t, func(t *testing.T, dns *natstest.NameServer, r *Resolver) {
		dns.Set(host, "127.0.0.1", "127.0.0.2")
		expectLookup(t, r, "127.0.0.1,127.0.0.2", 0)

		dns.SetLoss(1)
		expectLookup(t, r, "127.0.0.1,127.0.0.2", fallbackDelay)
		expectLookup(t, r, "127.0.0.1,127.0.0.2", 0)

		time.Sleep(maxAge) // Only one address is in use meanwhile.
		r.MarkUsed("127.0.0.2")
		expectLookup(t, r, "127.0.0.2", fallbackDelay)

		time.Sleep(maxAge) // Neither is in use.
		expectLookup(t, r, "unanswered", time.Minute)
	})
}

func TestLostQueryIsRepeatedEarly(t *testing.T) {
	withNameServer(t, func(t *testing.T, dns *natstest.NameServer, r *Resolver) {
		dns.SetLoss(1)
		time.AfterFunc(time.Millisecond, func() { dns.SetLoss(0) })
		expectLookup(t, r, "127.0.0.1", hedgeDelay)
	})
}

func TestLookupOutlastsItsCaller(t *testing.T) {
	withNameServer(t, func(t *testing.T, dns *natstest.NameServer, r *Resolver) {
		const delay = 500 * time.Millisecond
		dns.SetDelay(delay)
		ctx, cancel := context.WithTimeout(t.Context(), delay/2)
		defer cancel()

		if ips, err := r.Lookup(ctx, host); !IsUnanswered(err) {
			t.Errorf("Lookup() = %v, %v, want a timeout", ips, err)
		}
		expectLookup(t, r, "127.0.0.1", delay/2)
	})
}

func TestLateAnswerDoesNotReplaceANewerOne(t *testing.T) {
	var r Resolver
	e := r.ensureEntry(host)
	r.recordResult(e, 2, nil, &net.DNSError{IsNotFound: true})
	r.recordResult(e, 1, []string{"127.0.0.1"}, nil)

	if ips, err := r.Peek(host); !isNotFound(err) {
		t.Errorf("Peek() = %v, %v, want no such host", ips, err)
	}
}

func TestDialSkipsAddressesThatHangOrRefuse(t *testing.T) {
	natstest.Scenario(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	d := &net.Dialer{ControlContext: func(ctx context.Context, _, addr string, _ syscall.RawConn) error {
		if strings.HasPrefix(addr, "127.0.0.2:") {
			<-ctx.Done()
		}
		return ctx.Err()
	}}
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	conn, err := dialStaggered(t.Context(), d, []string{"127.0.0.2", "127.0.0.3", "127.0.0.1"}, port)
	if err != nil {
		t.Fatalf("dialStaggered() = %v, want a connection to the third address", err)
	}
	_ = conn.Close()
}
