package timers_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/internal/natsimpl/timers"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestMain(m *testing.M) { natstest.Main(m) }

// inOwnProcess runs the test in a new process, because the timers and the first start of a server are process-wide.
func inOwnProcess(t *testing.T, test func()) {
	t.Helper()
	natstest.Scenario(t)
	t.Parallel()
	natstest.InOwnProcess(t, test)
}

func readTimers() (values [3]time.Duration) {
	for i, variable := range timers.Variables() {
		values[i] = *variable
	}
	return values
}

func wantRefusal(t *testing.T, timeout time.Duration, want error) {
	t.Helper()
	before := readTimers()
	if err := timers.SetElectionTimeout(timeout); !errors.Is(err, want) {
		t.Errorf("SetElectionTimeout(%v) = %v, want %v", timeout, err, want)
	}
	if after := readTimers(); after != before {
		t.Errorf("SetElectionTimeout(%v) left %v", timeout, after)
	}
}

// This test fails if an update of nats-server has renamed the variables or changed their defaults.
func TestSetsTheTimers(t *testing.T) {
	inOwnProcess(t, func() {
		for _, want := range [][3]time.Duration{
			{4 * time.Second, 8 * time.Second, time.Second},
			{500 * time.Millisecond, time.Second, 125 * time.Millisecond},
		} {
			if err := timers.SetElectionTimeout(want[0]); err != nil || readTimers() != want {
				t.Errorf("got %v and error %v, want %v", readTimers(), err, want)
			}
		}
	})
}

func TestRefusesChangedServer(t *testing.T) {
	inOwnProcess(t, func() {
		for _, variable := range timers.Variables() {
			stock := *variable
			for _, value := range []time.Duration{0, 3 * time.Second} { // A renamed variable reads as zero.
				*variable = value
				wantRefusal(t, time.Second, errors.ErrUnsupported)
			}
			*variable = stock
		}
	})
}

func TestRefusesAfterStart(t *testing.T) {
	inOwnProcess(t, func() {
		if err := timers.SetElectionTimeout(time.Second); err != nil {
			t.Fatal(err)
		}
		srv, err := embedded.Start(t.Context(), embedded.Config{})
		if err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, 2*time.Second, timers.ErrStarted)
		if err := errors.Join(timers.SetElectionTimeout(time.Second), srv.Close()); err != nil {
			t.Error(err)
		}
		wantRefusal(t, 2*time.Second, timers.ErrStarted)
	})
}

func TestRefusesBesideForeignServer(t *testing.T) {
	inOwnProcess(t, func() {
		natstest.Memory(t)
		wantRefusal(t, time.Second, timers.ErrStarted)
	})
}

// Either order is correct. The race detector checks that the calls are synchronized.
func TestConcurrentWithStart(t *testing.T) {
	inOwnProcess(t, func() {
		var wg sync.WaitGroup
		defer wg.Wait()
		for _, timeout := range []time.Duration{time.Second, 2 * time.Second} {
			wg.Go(func() {
				if err := timers.SetElectionTimeout(timeout); err != nil && !errors.Is(err, timers.ErrStarted) {
					t.Error(err)
				}
			})
		}
		srv, err := embedded.Start(t.Context(), embedded.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer srv.Close()
		atStart := readTimers()
		if wg.Wait(); readTimers() != atStart {
			t.Errorf("a running server changed from %v to %v", atStart, readTimers())
		}
	})
}

// Readers take a leader's word for less than the election timeout, so they have to know it.
func TestServersAnnounceTheTimeout(t *testing.T) {
	inOwnProcess(t, func() {
		if err := timers.SetElectionTimeout(time.Second); err != nil {
			t.Fatal(err)
		}
		srv, err := embedded.Start(t.Context(), embedded.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer srv.Close()
		user, _ := access.DescribeUser(t.Context(), srv.Conn())
		if got := wire.ElectionTimeoutOf(user.ServerMetadata); got != time.Second {
			t.Errorf("a reader assumes an election timeout of %v", got)
		}
	})
}
