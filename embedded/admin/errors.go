package admin

import (
	"errors"
	"fmt"
)

var (
	// ErrBackup means that a backup could not be written, read or restored.
	ErrBackup = errors.New("the backup failed")
	// ErrPeer means that a server could not be removed from the cluster.
	ErrPeer = errors.New("the server cannot be removed")
	// ErrIncomplete means that some replicas did not catch up in time.
	ErrIncomplete = errors.New("not all replicas are complete")
)

// wrapError prefixes a non-nil error with the operation that the user called.
func wrapError(verb string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("admin: %s: %w", verb, err)
}
