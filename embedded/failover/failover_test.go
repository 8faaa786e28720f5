package failover

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestRefusesTimeoutOutOfRange(t *testing.T) {
	for _, timeout := range []time.Duration{-time.Second, 0, 500, 499 * time.Millisecond, 4*time.Second + 1, 1<<63 - 1} {
		if err := SetElectionTimeout(timeout); !errors.Is(err, embedded.ErrConfig) || !strings.Contains(err.Error(), "use 500ms to 4s") {
			t.Errorf("SetElectionTimeout(%v) = %v", timeout, err)
		}
	}
}
