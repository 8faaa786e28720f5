package natsio

import (
	"errors"

	"github.com/nats-io/nats.go/jetstream"
)

var (
	// ErrServerTooOld means that a NATS server is older than 2.14.7.
	ErrServerTooOld = errors.New("nats-server is too old")
	// ErrNoJetStream means that JetStream is disabled on the server or for the account.
	ErrNoJetStream = errors.New("JetStream is disabled")
	// ErrDenied means that the NATS user lacks a required permission.
	ErrDenied = errors.New("permission denied")
	// ErrMissing means that a stream does not exist and provisioning is turned off.
	ErrMissing = errors.New("stream does not exist")
	// ErrDiffers means that an existing stream has a setting that would break a guarantee.
	ErrDiffers = errors.New("stream has the wrong settings")
	// ErrNoAnswer means that a request has timed out.
	ErrNoAnswer = errors.New("no answer from NATS")
	// ErrUnconfirmed means that a write was refused by a server that may no longer lead the stream, so it may be stored.
	ErrUnconfirmed = errors.New("the refusal may come from a NATS server that no longer leads the stream")
)

// Error codes of the JetStream API that nats.go does not name.
const (
	codeAccountResources jetstream.ErrorCode = 10002
	codeServerResources  jetstream.ErrorCode = 10023
	codeMemoryResources  jetstream.ErrorCode = 10028
	codeStorageResources jetstream.ErrorCode = 10047
	codeStoreFailed      jetstream.ErrorCode = 10077
	codeInProcess        jetstream.ErrorCode = 10158 // Another message with the same ID is being stored.
)

// Error codes that publishers need to tell apart.
const (
	CodeHeaderSize jetstream.ErrorCode = 10097 // The headers are 64 KiB or larger.
	CodeAckPending jetstream.ErrorCode = 10121 // The account allows fewer unacknowledged messages.
	CodeBusy       jetstream.ErrorCode = 10167 // The stream's inbound queue is full.
	CodeZone       jetstream.ErrorCode = 10223 // The time zone is unknown.
)

// Code returns the error code of the JetStream API in err, or 0.
func Code(err error) jetstream.ErrorCode {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok {
		return api.ErrorCode
	}
	return 0
}

// IsRevisionConflict reports whether a conditional write failed because the subject's revision had changed.
//
// The ErrKeyExists and ErrKeyRevisionMismatch of nats.go are no substitute, because they include [IsReplicating].
func IsRevisionConflict(err error) bool {
	return Code(err) == jetstream.JSErrCodeStreamWrongLastSequence
}

// IsMissingSequence reports whether a deletion has found no message. The code depends on how the server stores its neighbors.
func IsMissingSequence(err error) bool {
	const codeNoSequence, codeDeleteFailed = 10043, 10057
	return Code(err) == codeNoSequence || Code(err) == codeDeleteFailed
}

// IsReplicating reports whether a conditional write was refused because another write to its subject is not committed
// yet. That says nothing about the revision, since an election can discard the other write.
func IsReplicating(err error) bool {
	return Code(err) == jetstream.JSErrCodeStreamWrongLastSequenceConstant
}
