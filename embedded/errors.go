package embedded

import "errors"

var (
	// ErrConfig means that a Config is invalid. The error message lists all problems.
	ErrConfig = errors.New("invalid configuration")
	// ErrAddrInUse means that another program is listening on one of the configured addresses.
	ErrAddrInUse = errors.New("the address is in use")
	// ErrDirLocked means that another server is using Config.Dir.
	ErrDirLocked = errors.New("the directory is in use")
	// ErrDirUnusable means that Config.Dir cannot be created, read or written.
	ErrDirUnusable = errors.New("the directory cannot be used")
	// ErrDirMode means that Config.Dir belongs to another server or cluster, or was created in the other mode
	// (standalone or clustered). Cluster.Grow turns a standalone directory into a clustered one.
	ErrDirMode = errors.New("the directory belongs to another server or mode")
	// ErrDamaged means that Config.Dir has damaged data that no other server can replace. The message names the streams,
	// and the code for Config.AcceptLoss. Such an error also wraps [ErrNotReady].
	ErrDamaged = errors.New("the stored data is damaged")
	// ErrRestore means that the backup at Config.RestoreFrom is missing, damaged or ambiguous, or could not be loaded.
	ErrRestore = errors.New("the backup cannot be restored")
	// ErrNotReady means that JetStream did not accept writes in time.
	ErrNotReady = errors.New("JetStream is not ready")
	// ErrFailed means that the server could not start, or failed later.
	ErrFailed = errors.New("the server failed")
	// ErrNotClustered means that the operation needs a clustered server that is embedded in this process, or that was
	// dialed as a user of the system account.
	ErrNotClustered = errors.New("the server is not part of a cluster")
	// ErrClosed means that [Server.Close] has been called.
	ErrClosed = errors.New("the server is closed")
)

// detailedError matches a sentinel error and its causes with errors.Is, but has a message of its own.
type detailedError struct {
	sentinel error
	text     string
	causes   []error
}

func (f *detailedError) Error() string   { return f.text }
func (f *detailedError) Unwrap() []error { return append([]error{f.sentinel}, f.causes...) }
