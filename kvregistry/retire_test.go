package kvregistry

import (
	"errors"
	"testing"

	"github.com/catga/catga-go/kvregistry/internal/wire"
)

func TestOnlyTheEndedIncarnationIsRetired(t *testing.T) {
	for _, c := range []struct {
		found   wire.Record
		earlier string
		want    error
	}{
		{wire.Record{}, "", ErrNoMember},
		{wire.Record{Token: "a", State: wire.Alive}, "", ErrNotOffline},
		{wire.Record{Token: "a", State: wire.Leaving}, "", ErrNotOffline},
		{wire.Record{Token: "a", State: wire.Left}, "", nil},
		{wire.Record{Token: "a", State: wire.Lost}, "a", nil},
		{wire.Record{Token: "b", State: wire.Lost}, "a", ErrNotOffline},
	} {
		if err := checkRetirable(c.found, c.earlier); !errors.Is(err, c.want) {
			t.Errorf("%q in the state %q, after %q: got %v, want %v", c.found.Token, c.found.State, c.earlier, err, c.want)
		}
	}
}
