package natsimpl

import (
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestSupportOfVersions(t *testing.T) {
	for version, want := range map[string]Support{
		"2.15.3": Verified, "2.15.30": Compatible, "2.15.3-RC.1": Compatible, "2.150.3": Unknown, "2.99.0": Unknown, "3.0.0": Unknown,
	} {
		if got := findSupport(version); got != want {
			t.Errorf("%s has support %d, want %d", version, got, want)
		}
	}
}
