package outcome

import (
	"errors"
	"fmt"
)

// errUnmatched makes errors.Is visit a whole tree of errors.
var errUnmatched = errors.New("unmatched")

// Sanitize returns the error of a user's function, or a replacement if its Error, Is or Unwrap method panics, as those of a
// typed nil usually do. That panic would otherwise occur later, where nothing recovers it.
func Sanitize(err error) (safe error) {
	if err == nil {
		return nil
	}
	defer func() {
		if v := recover(); v != nil {
			safe = fmt.Errorf("a method of the returned %T panicked: %v; for success, return nil and not a nil pointer", err, v)
		}
	}()
	_ = err.Error()
	_ = errors.Is(err, errUnmatched)
	return err
}
