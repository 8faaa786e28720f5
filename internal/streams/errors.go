package streams

import (
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"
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
)

// Error codes of the JetStream API that nats.go does not name.
const (
	codeAccountResources     jetstream.ErrorCode = 10002
	codeNoPeers              jetstream.ErrorCode = 10005
	codeUnavailable          jetstream.ErrorCode = 10008
	codeServerResources      jetstream.ErrorCode = 10023
	codeMaxConsumers         jetstream.ErrorCode = 10026
	codeMaxStreams           jetstream.ErrorCode = 10027
	codeMemoryResources      jetstream.ErrorCode = 10028
	codeStorageResources     jetstream.ErrorCode = 10047
	codeCreateFailed         jetstream.ErrorCode = 10049
	codeSubjectsOverlap      jetstream.ErrorCode = 10065
	codeReplicasNotSupported jetstream.ErrorCode = 10074
	codeStoreFailed          jetstream.ErrorCode = 10077
	codeNoTier               jetstream.ErrorCode = 10120
	codeInProcess            jetstream.ErrorCode = 10158 // Another message with the same ID is being stored.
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
func IsRevisionConflict(err error) bool {
	code := Code(err)
	return code == jetstream.JSErrCodeStreamWrongLastSequence || code == jetstream.JSErrCodeStreamWrongLastSequenceConstant
}

// isTransient reports whether the same request can succeed later.
func isTransient(err error) bool {
	switch Code(err) {
	case codeUnavailable, jetstream.JSErrCodeStreamNameInUse: // Another node is creating the stream.
		return true
	case codeNoPeers: // The servers of a starting cluster do not know each other yet.
		return !cannotReserve(err)
	case codeCreateFailed: // Concurrent creations of one stream can fail this way.
		return strings.Contains(err.Error(), "error creating store")
	}
	return errors.Is(err, errNoAnswer)
}

// ExplainConsumer adds advice to an error from creating a consumer.
func ExplainConsumer(err error) error {
	if Code(err) == codeMaxConsumers {
		return fmt.Errorf("the stream has as many consumers as the account allows: raise max_consumers, or delete one that `nats consumer report` shows (%w)", err)
	}
	return err
}

// explainStreamError adds advice to an error from looking up or creating a stream.
func explainStreamError(err error, c jetstream.StreamConfig) error {
	advice := ""
	switch {
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, nats.ErrNoResponders):
		return fmt.Errorf("%w on the NATS server: start nats-server with -js, or set default_js_domain if it is a leaf node (%w)", ErrNoJetStream, err)
	case errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		return fmt.Errorf("%w for the account: add \"jetstream: enabled\" to it (%w)", ErrNoJetStream, err)
	case cannotReserve(err):
		advice = "NATS does not have enough storage: shrink other streams with `catga streams set`, raise the limits that `nats account info` shows, or set lower sizes in Config.MaxBytes and Config.Streams"
	case Code(err) == codeNoPeers, Code(err) == codeReplicasNotSupported, Code(err) == codeNoTier:
		advice = fmt.Sprintf("NATS cannot keep %d replicas: set Config.Replicas", c.Replicas)
	case Code(err) == codeSubjectsOverlap:
		advice = "another stream has its subjects: find it with `nats stream find --subject='" + strings.Join(c.Subjects, "'` or `nats stream find --subject='") + "'`"
	case Code(err) == jetstream.JSErrCodeStreamNameInUse:
		advice = "NATS has begun to create it and has not finished: its servers are busy or elect a leader, so try again or wait longer"
	case Code(err) == codeMaxStreams:
		advice = "the account has too many streams: delete one that `nats stream ls` shows, or raise max_streams"
	default:
		return fmt.Errorf("stream %s: %w", c.Name, err)
	}
	return fmt.Errorf("create stream %s: %s (%w)", c.Name, advice, err)
}
