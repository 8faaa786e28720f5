package provision

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/outcome"
)

// This file decides what the probes of preflight.go say about the replicas of one stream. It has no clock and does no I/O.

// ServerError refuses a change because of a NATS server, and not because of the stream's messages. It wraps
// [outcome.ErrWouldDiscard], because Force overrules it too.
type ServerError struct{ Reason error }

// Error returns the text of the reason.
func (e ServerError) Error() string { return e.Reason.Error() }

// Unwrap returns ErrWouldDiscard and the reason.
func (e ServerError) Unwrap() []error { return []error{outcome.ErrWouldDiscard, e.Reason} }

// placement is the outcome of probes with a falling number of replicas.
type placement struct {
	// servers are those on which NATS has placed the last probe, so they have the storage. It is empty after a refusal.
	servers []string
	// refusal is why NATS has found too few servers for one more replica than that, or else for the last probe. It is nil if
	// no such probe was possible.
	refusal error
}

// mentions reports whether the refusal has one of the given reasons.
func (p placement) mentions(reasons ...string) bool {
	return p.refusal != nil && slices.ContainsFunc(reasons, func(reason string) bool { return strings.Contains(p.refusal.Error(), reason) })
}

// mayIgnore reports whether NATS may have passed over a follower because it knows nothing about its server.
func (p placement) mayIgnore(f replicas.Follower) bool {
	return p.mentions("peer offline") && !f.IsCurrent()
}

// listHosts returns the servers of a stream that NATS has considered.
func (p placement) listHosts(stream *jetstream.StreamInfo) []string {
	return listServers(stream, func(f replicas.Follower) bool { return !p.mayIgnore(f) })
}

// judge returns the result of checkServers for a change from have to want.
func (p placement) judge(have *jetstream.StreamInfo, want jetstream.StreamConfig, grows bool) (isProven bool, err error) {
	allHaveStorage := p.refusal != nil && !cannotReserve(p.refusal)
	omitsHost := slices.ContainsFunc(p.listHosts(have), func(host string) bool { return !slices.Contains(p.servers, host) })
	hasOtherReason := len(p.servers) > 0 && p.mentions("tag not unique", "exclude tag set", "miscellaneous issue")

	switch {
	case grows && replicas.OfStream(have).Any(p.mayIgnore):
		return false, ServerError{fmt.Errorf("a NATS server of %s is down, and may not have %d bytes for it: start the server, "+
			"or force the change", want.Name, want.MaxBytes)}
	case allHaveStorage || !omitsHost:
		return true, nil
	case p.refusal == nil || hasOtherReason: // The omitted server may have the storage too.
		return false, nil
	case grows:
		return false, explainNoSpace(p.refusal, want)
	}
	return false, ServerError{fmt.Errorf("%w, so a change of %s would cost it its replica: raise its max_file_store, "+
		"or free its disk and restart it", ErrOverbooked, want.Name)}
}

// listServers returns the names of the leader of a stream and of the followers that satisfy a condition.
func listServers(stream *jetstream.StreamInfo, condition func(replicas.Follower) bool) []string {
	names := replicas.OfStream(stream).Names(condition)
	if stream.Cluster != nil && stream.Cluster.Leader != "" && !slices.Contains(names, stream.Cluster.Leader) {
		names = append(names, stream.Cluster.Leader)
	}
	return names
}
