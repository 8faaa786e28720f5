package provision

import (
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// This file interprets the errors of the JetStream API. It has no clock and does no I/O.

// Error codes of the JetStream API that nats.go does not name.
const (
	codeNoPeers              jetstream.ErrorCode = 10005
	codeUnavailable          jetstream.ErrorCode = 10008
	codeServerResources      jetstream.ErrorCode = 10023
	codeMaxConsumers         jetstream.ErrorCode = 10026
	codeMaxStreams           jetstream.ErrorCode = 10027
	codeCreateFailed         jetstream.ErrorCode = 10049
	codeInvalidConfig        jetstream.ErrorCode = 10052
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

// suggestsLoadingAccount reports whether a server that is still loading the account can have caused an error. Only a user
// with a JWT doubts "no responders", so that others learn at once that their server lacks JetStream.
func suggestsLoadingAccount(err error, hasJWT bool) bool {
	if errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount) {
		return true
	}
	return hasJWT && errors.Is(err, natsio.ErrNoJetStream)
}

// cannotReserve reports whether a stream could not be created or enlarged because the account or the servers have less
// free space than it reserves.
func cannotReserve(err error) bool {
	// A cluster that finds no server for the stream says why in the text.
	return natsio.IsAccountOrServerFull(err) || natsio.Code(err) == codeNoPeers && strings.Contains(err.Error(), "insufficient storage")
}

// IsConsumerLimit reports whether NATS has refused a consumer because its stream has as many as are allowed.
func IsConsumerLimit(err error) bool { return natsio.Code(err) == codeMaxConsumers }

// ExplainConsumer adds advice to an error from creating a consumer.
func ExplainConsumer(err error) error {
	switch {
	case IsConsumerLimit(err):
		return fmt.Errorf("the stream has as many consumers as NATS allows, and needs one per kind or per node: "+
			"raise max_consumers of the account or default_max_consumers of the server (since nats-server 2.15), "+
			"use MailNone for nodes that need no mail, or delete one that `nats consumer report` shows (%w)", err)
	case natsio.Code(err) == codeServerResources, mayExceedAssets(err):
		return fmt.Errorf("a NATS server is full, or has reached max_ha_assets: %s (%w)", describeAssets(), err)
	}
	return err
}

// mayExceedAssets reports whether max_ha_assets can have caused an error. A starting cluster gives the same reason.
func mayExceedAssets(err error) bool {
	return natsio.Code(err) == codeNoPeers && strings.Contains(err.Error(), "miscellaneous issue")
}

// describeStreams says how many streams a cluster needs.
func describeStreams() string {
	var required, all int
	for l := range wire.Layout() {
		all++
		if !l.OnDemand {
			required++
		}
	}
	return fmt.Sprintf("a cluster needs %d streams, or %d with all features, and 1 more per state store", required, all)
}

// describeAssets says how many replicated streams and consumers a cluster needs.
func describeAssets() string {
	return describeStreams() + ", as well as 2 consumers plus 2 per node and 1 per kind"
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
		advice = "NATS does not have enough storage: shrink other streams with `catga streams set`, raise the limits that `nats account info` shows (max_file, max_mem) or those of the server (max_file_store, max_memory_store), or set lower sizes in Config.MaxBytes and Config.Streams"
	case mayExceedAssets(err):
		advice = "the NATS servers are starting, or have reached max_ha_assets: " + describeAssets()
	case natsio.Code(err) == codeNoPeers && strings.Contains(err.Error(), "tag not unique"):
		advice = fmt.Sprintf("fewer than %d NATS servers differ in their unique_tag: change their server_tags, or set Config.Replicas", c.Replicas)
	case natsio.Code(err) == codeNoTier:
		advice = fmt.Sprintf("the account has no tier R%d: add it, or set Config.Replicas to a tier that `nats account info` shows", c.Replicas)
	case natsio.Code(err) == codeNoPeers, natsio.Code(err) == codeReplicasNotSupported:
		advice = fmt.Sprintf("NATS cannot keep %d replicas: set Config.Replicas", c.Replicas)
	case natsio.Code(err) == codeSubjectsOverlap:
		advice = "another stream has its subjects: find it with `nats stream find --subject='" + strings.Join(c.Subjects, "'` or `nats stream find --subject='") + "'`"
	case natsio.Code(err) == jetstream.JSErrCodeStreamNameInUse:
		advice = "NATS has begun to create it and has not finished: its servers are busy or elect a leader, so try again or wait longer"
	case natsio.Code(err) == codeMaxStreams:
		advice = "the account has too many streams: delete one that `nats stream ls` shows, or raise max_streams: " + describeStreams()
	default:
		return fmt.Errorf("stream %s: %w", c.Name, err)
	}
	return fmt.Errorf("create stream %s: %s (%w)", c.Name, advice, err)
}
