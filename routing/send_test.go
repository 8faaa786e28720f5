package routing

import (
	"errors"
	"testing"

	"github.com/catga/catga-go/internal/outcome"
)

// A message to several nodes has one error. It is ErrNotDelivered only if no node can have the message.
func TestErrorOfAMessageToSeveralNodes(t *testing.T) {
	no, maybe, twice := outcome.ErrNotDelivered, outcome.ErrUnknown, outcome.ErrDuplicate
	for _, c := range []struct {
		errs []error
		want error
	}{
		{nil, nil},
		{[]error{nil, nil}, nil},
		{[]error{nil, twice}, nil},
		{[]error{twice, twice}, outcome.ErrDuplicate},
		{[]error{no, no}, outcome.ErrNotDelivered},
		{[]error{no, nil}, outcome.ErrUnknown},
		{[]error{twice, no}, outcome.ErrUnknown},
		{[]error{no, maybe}, outcome.ErrUnknown},
		{[]error{maybe, no}, outcome.ErrUnknown},
		{[]error{maybe, nil}, outcome.ErrUnknown},
	} {
		err := combineNodeErrors(c.errs)
		if !errors.Is(err, c.want) || errors.Is(err, no) != errors.Is(c.want, no) {
			t.Errorf("%v: %v, want %v", c.errs, err, c.want)
		}
	}
}
