package natsio

import (
	"errors"
	"fmt"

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
// The write may be stored nevertheless. A deposed leader that has not heard of its successor yet receives it too, and
// refuses it before the successor has committed it.
//
// The ErrKeyExists and ErrKeyRevisionMismatch of nats.go are no substitute, because they include [IsReplicating].
func IsRevisionConflict(err error) bool {
	return Code(err) == jetstream.JSErrCodeStreamWrongLastSequence
}

// ConflictingRevision returns the revision that a server has found instead of the expected one, where 0 means no message.
func ConflictingRevision(err error) (revision uint64, ok bool) {
	api, ok := errors.AsType[*jetstream.APIError](err)
	if !ok || !IsRevisionConflict(api) {
		return 0, false
	}
	_, err = fmt.Sscanf(api.Description, "wrong last sequence: %d", &revision)
	return revision, err == nil
}

// IsReplicating reports whether a conditional write was refused because another write to its subject is not committed
// yet. That says nothing about the revision, since an election can discard the other write.
func IsReplicating(err error) bool {
	return Code(err) == jetstream.JSErrCodeStreamWrongLastSequenceConstant
}
