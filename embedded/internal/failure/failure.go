// Package failure says why an embedded server has failed or is not ready. It holds the sentinel errors that package
// embedded exports and documents.
package failure

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/internal/storage/disk"
)

// These are the sentinel errors that the packages below embedded return.
var (
	ErrAddrInUse   = errors.New("the address is in use")
	ErrDirLocked   = errors.New("the directory is in use")
	ErrDirUnusable = errors.New("the directory cannot be used")
	ErrDirMode     = errors.New("the directory belongs to another server or mode")
	ErrDamaged     = errors.New("the stored data is damaged")
	ErrRestore     = errors.New("the backup cannot be restored")
	ErrNotReady    = errors.New("JetStream is not ready")
	ErrFailed      = errors.New("the server failed")
)

// Wrap returns an error that has the message of err, and also matches a sentinel.
func Wrap(sentinel, err error) error { return &classified{sentinel, err} }

// Errorf is like fmt.Errorf, and its result also matches a sentinel.
func Errorf(sentinel error, format string, args ...any) error {
	return Wrap(sentinel, fmt.Errorf(format, args...))
}

type classified struct{ sentinel, err error }

func (c *classified) Error() string   { return c.err.Error() }
func (c *classified) Unwrap() []error { return []error{c.sentinel, c.err} }

// NotReady returns the error for a ctx that is done, with the reason why the server was not ready.
func NotReady(ctx context.Context, reason string) error {
	return Wrap(ErrNotReady, Errorf(ctx.Err(), "%v: %w: %s", ErrNotReady, context.Cause(ctx), reason))
}

// UnusableDir returns the error for a failed operation on a data directory, or nil if err is nil.
func UnusableDir(dir string, err error) error {
	if err == nil {
		return nil
	}
	advice := cmp.Or(disk.Advice(err), "give this user write access")
	return Errorf(ErrDirUnusable, "directory %s cannot be used: %w: %s, or choose another one", dir, err, advice)
}
