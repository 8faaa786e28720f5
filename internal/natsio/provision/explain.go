package provision

import (
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
)

// Error codes of the JetStream API that nats.go does not name.
const (
	codeNoPeers              jetstream.ErrorCode = 10005
	codeUnavailable          jetstream.ErrorCode = 10008
	codeMaxConsumers         jetstream.ErrorCode = 10026
	codeMaxStreams           jetstream.ErrorCode = 10027
	codeCreateFailed         jetstream.ErrorCode = 10049
	codeSubjectsOverlap      jetstream.ErrorCode = 10065
	codeReplicasNotSupported jetstream.ErrorCode = 10074
	codeNoTier               jetstream.ErrorCode = 10120
)

// isTransient reports whether the same request can succeed later.
func isTransient(err error) bool {
	switch natsio.Code(err) {
	case codeUnavailable, jetstream.JSErrCodeStreamNameInUse: // Another node is creating the stream.
		return true
	case codeNoPeers: // The servers of a starting cluster do not know each other yet.
		return !cannotReserve(err)
	case codeCreateFailed: // Concurrent creations of one stream can fail this way.
		return strings.Contains(err.Error(), "error creating store")
	}
	return errors.Is(err, natsio.ErrNoAnswer)
}

// cannotReserve reports whether a stream could not be created or enlarged because the account or the servers have less
// free space than it reserves.
func cannotReserve(err error) bool {
	// A cluster that finds no server for the stream says why in the text.
	return natsio.IsAccountOrServerFull(err) || natsio.Code(err) == codeNoPeers && strings.Contains(err.Error(), "insufficient storage")
}

// ExplainConsumer adds advice to an error from creating a consumer.
func ExplainConsumer(err error) error {
	if natsio.Code(err) == codeMaxConsumers {
		return fmt.Errorf("the stream has as many consumers as the account allows: raise max_consumers, or delete one that `nats consumer report` shows (%w)", err)
	}
	return err
}

// explainStreamError adds advice to an error from looking up or creating a stream.
func explainStreamError(err error, c jetstream.StreamConfig) error {
	advice := ""
	switch {
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, nats.ErrNoResponders):
		return fmt.Errorf("%w on the NATS server: start nats-server with -js, or set default_js_domain if it is a leaf node (%w)", natsio.ErrNoJetStream, err)
	case errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		return fmt.Errorf("%w for the account: add \"jetstream: enabled\" to it (%w)", natsio.ErrNoJetStream, err)
	case cannotReserve(err):
		advice = "NATS does not have enough storage: shrink other streams with `catga streams set`, raise the limits that `nats account info` shows, or set lower sizes in Config.MaxBytes and Config.Streams"
	case natsio.Code(err) == codeNoPeers, natsio.Code(err) == codeReplicasNotSupported, natsio.Code(err) == codeNoTier:
		advice = fmt.Sprintf("NATS cannot keep %d replicas: set Config.Replicas", c.Replicas)
	case natsio.Code(err) == codeSubjectsOverlap:
		advice = "another stream has its subjects: find it with `nats stream find --subject='" + strings.Join(c.Subjects, "'` or `nats stream find --subject='") + "'`"
	case natsio.Code(err) == jetstream.JSErrCodeStreamNameInUse:
		advice = "NATS has begun to create it and has not finished: its servers are busy or elect a leader, so try again or wait longer"
	case natsio.Code(err) == codeMaxStreams:
		advice = "the account has too many streams: delete one that `nats stream ls` shows, or raise max_streams"
	default:
		return fmt.Errorf("stream %s: %w", c.Name, err)
	}
	return fmt.Errorf("create stream %s: %s (%w)", c.Name, advice, err)
}
