package embedded

import (
	"errors"

	"github.com/catga/catga-go/embedded/internal/failure"
)

var (
	// ErrConfig means that a Config is invalid. The error message lists all problems.
	ErrConfig = errors.New("invalid configuration")
	// ErrAddrInUse means that another program is listening on one of the configured addresses.
	ErrAddrInUse = failure.ErrAddrInUse
	// ErrDirLocked means that another server is using Config.Dir.
	ErrDirLocked = failure.ErrDirLocked
	// ErrDirUnusable means that Config.Dir cannot be created, read or written.
	ErrDirUnusable = failure.ErrDirUnusable
	// ErrDirMode means that Config.Dir belongs to another server or cluster, or was created in the other mode
	// (standalone or clustered), or is a copy of the directory of a running peer. Cluster.Grow turns a standalone
	// directory into a clustered one.
	ErrDirMode = failure.ErrDirMode
	// ErrDamaged means that Config.Dir has damaged or missing data that no other server can replace. The message names the
	// streams, and the code for Config.AcceptLoss. Such an error also wraps [ErrNotReady].
	ErrDamaged = failure.ErrDamaged
	// ErrRestore means that the backup at Config.RestoreFrom is missing, damaged or ambiguous, or could not be loaded.
	ErrRestore = failure.ErrRestore
	// ErrNotReady means that JetStream did not accept writes in time.
	ErrNotReady = failure.ErrNotReady
	// ErrFailed means that the server could not start, or failed later.
	ErrFailed = failure.ErrFailed
	// ErrNotClustered means that the operation needs a clustered server that is embedded in this process, or that was
	// dialed as a user of the system account.
	ErrNotClustered = errors.New("the server is not part of a cluster")
	// ErrClosed means that [Server.Close] has been called.
	ErrClosed = errors.New("the server is closed")
)
