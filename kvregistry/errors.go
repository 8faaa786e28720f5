package kvregistry

import (
	"errors"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/kvregistry/internal/record"
)

// Errors returned by a [Registry]. They are usually wrapped; test for them with [errors.Is].
var (
	// ErrNodeTaken means that another live process uses this node's ID.
	ErrNodeTaken = record.ErrTaken
	// ErrEvicted means that other nodes have declared this node dead, or that its record is missing from the bucket.
	// The node rejoins automatically.
	ErrEvicted = errors.New("this node was declared dead")
	// ErrConnectionClosed means that the NATS connection is closed and will not reconnect.
	ErrConnectionClosed = errors.New("the NATS connection is closed")

	// ErrClosed means that Close or Leave has been called.
	ErrClosed = outcome.ErrClosed
	// ErrNotJoined means that the method requires a successful Join or, for read-only methods, Observe.
	ErrNotJoined = outcome.ErrNotJoined
	// ErrJoined means that Join or Observe has already succeeded.
	ErrJoined = outcome.ErrJoined
	// ErrTooLarge means that the metadata exceeds MaxMetadata, or the record exceeds the server's max_payload.
	ErrTooLarge = outcome.ErrTooLarge
	// ErrNoMember means that no member has the given ID, online or offline.
	ErrNoMember = outcome.ErrNoMember
	// ErrNotOffline means that a node cannot be retired, because it has neither left nor been declared dead.
	ErrNotOffline = outcome.ErrNotOffline

	// ErrServerTooOld means that the NATS server is older than the minimum supported version.
	ErrServerTooOld = natsio.ErrServerTooOld
	// ErrNoJetStream means that JetStream is disabled on the server or for the account.
	ErrNoJetStream = natsio.ErrNoJetStream
	// ErrDenied means that the NATS user lacks a permission. The error message names the subject.
	ErrDenied = natsio.ErrDenied
	// ErrMissing means that a bucket does not exist and Config.NoProvision is set.
	ErrMissing = natsio.ErrMissing
	// ErrDiffers means that a bucket exists with settings that would break a guarantee.
	ErrDiffers = natsio.ErrDiffers
)
