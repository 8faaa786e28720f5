//go:build !unix

package bench

import (
	"errors"
	"time"
)

// ProcessorTime returns 0, because CPU time is not measured on this platform.
func ProcessorTime() time.Duration { return 0 }

// Stop is not supported on this platform.
func (p *Process) Stop() error { return errors.ErrUnsupported }

// Resume is not supported on this platform.
func (p *Process) Resume() error { return errors.ErrUnsupported }
