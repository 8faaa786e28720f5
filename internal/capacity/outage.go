package capacity

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file explains why JetStream does not serve a cluster although a NATS server is reachable. It has no clock and does no
// I/O.

// These are the codes of the findings that an Outage can have.
const (
	QuorumLost        = "quorum_lost"
	JetStreamStopped  = "jetstream_stopped"
	ServerStalled     = "server_stalled"
	StreamUnavailable = "stream_unavailable"
	TimedOut          = "timed_out"
)

// Outage says why the state of a cluster cannot be read. Its texts are those of a finding.
type Outage struct {
	Code, Title, Detail, Fix string
	Server                   string   // set with ServerStalled
	Missing                  []string // the servers that do not respond
}

// Error returns the title and the detail.
func (o *Outage) Error() string { return o.Title + ". " + o.Detail }

// symptoms is what the reachable servers know without a leader.
type symptoms struct {
	own     string          // the connected server
	running map[string]bool // the servers that respond
	stopped map[string]bool // those of them on which JetStream is off
	silent  map[string]bool // the servers that the leader of some stream has not heard for long
	// groups has the servers that have a replica of each stream. A server that nobody has seen since a restart has its
	// peer ID instead of a name.
	groups             map[string]map[string]bool
	elections          elections
	hasNoLeader        bool // JetStream as a whole says so.
	hasLeaderElsewhere bool // The bucket of members has one all the same.
	requests, timeouts int  // to the JetStream API
	needsOperator      bool // Removing a server takes the credentials of an operator.
}

// listMissing returns those of some servers that do not respond, sorted.
func (s symptoms) listMissing(servers map[string]bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(servers)), func(name string) bool { return s.running[name] })
}

// listKnown returns the servers that respond or have a replica.
func (s symptoms) listKnown() map[string]bool {
	all := maps.Clone(s.running)
	for _, group := range s.groups {
		maps.Copy(all, group)
	}
	return all
}

// judge returns nil if the symptoms explain nothing, as during an election.
func (s symptoms) judge() *Outage {
	all := s.listKnown()
	missing := s.listMissing(all)
	switch {
	case len(s.stopped) > 0:
		return s.describeStopped(missing)
	case len(missing) > 0 && 2*len(missing) >= len(all):
		return s.describeLostCluster(missing)
	}
	for _, stream := range slices.Sorted(maps.Keys(s.groups)) {
		if lost := s.listMissing(s.groups[stream]); len(lost) > 0 && 2*len(lost) >= len(s.groups[stream]) {
			return s.describeLostStream(stream, lost)
		}
	}
	for _, server := range slices.Sorted(maps.Keys(s.silent)) {
		if s.running[server] {
			return describeStalled(server)
		}
	}
	for _, stream := range slices.Sorted(maps.Keys(s.groups)) {
		if laggards := s.elections.listLaggards(stream); len(laggards) > 0 && !s.hasNoLeader {
			return describeBlockedElection(stream, laggards)
		}
	}
	switch {
	case s.hasLeaderElsewhere:
	case s.hasNoLeader:
		return s.describeMissingLeader(missing)
	case s.requests > 0 && s.timeouts == s.requests:
		return s.describeSilence(missing)
	}
	return nil
}

const checkDisks = "# Check the log and the disk of each server. Free some space, and restart it with JetStream enabled.\n" +
	"# An embedded server stops by itself once its disk has space, so that its supervisor restarts it."

func (s symptoms) describeStopped(missing []string) *Outage {
	return &Outage{
		Code:  JetStreamStopped,
		Title: "JetStream is not running on " + nameServers(slices.Sorted(maps.Keys(s.stopped))),
		Detail: "A server turns JetStream off when its disk is full or fails, and when it is removed from its cluster. " +
			"JetStream may also be disabled in its configuration." + mentionMissing(missing),
		Fix: checkDisks,
	}
}

// describeStalled covers a server whose disk hangs. It keeps leading its idle streams, and answers no request for them.
func describeStalled(server string) *Outage {
	return &Outage{
		Code:   ServerStalled,
		Server: server,
		Title:  "NATS server " + server + " has stopped replicating",
		Detail: "It is running, but its disk hangs or it has reached its storage limit, and some streams cannot be read.",
		Fix: "# Check its log and its disk. If the disk hangs, kill the server, so that the others take over its streams.\n" +
			"# If it is full, free some space or raise its storage limit, and restart it.",
	}
}

func describeBlockedElection(stream string, laggards []string) *Outage {
	return &Outage{
		Code:   StreamUnavailable,
		Title:  stream + " is unavailable",
		Detail: DescribeLaggards(stream, laggards) + " " + BlockedElectionCause,
		Fix:    BlockedElectionFix,
	}
}

// describeSilence names no cause, because a slow link, an election and a stopped JetStream look the same.
func (s symptoms) describeSilence(missing []string) *Outage {
	return &Outage{
		Code:   TimedOut,
		Title:  "JetStream has not answered in time",
		Detail: "Its state is unknown. The connection to NATS server " + s.own + " is up." + mentionMissing(missing),
		Fix:    "# Try again, with --timeout 30s if the link is slow. If that fails too, read the logs of the NATS servers.",
	}
}

// mentionMissing returns a sentence with a leading space, or nothing.
func mentionMissing(servers []string) string {
	if len(servers) == 0 {
		return ""
	}
	return " There is no response from " + joinNames(servers) + "."
}

const (
	quorumEffect = "No message can be stored or read until more than half are back."
	wayOut       = "# Start the missing servers again, or repair the network. Nothing is lost that way.\n" +
		"# If their disks are gone, start a server with the same name and an empty directory for each of them.\n" +
		"# The cluster resumes once all are up, but the latest messages can be missing. See docs/embedded.md#lost-quorum."
)

func (s symptoms) describeLostCluster(missing []string) *Outage {
	running := slices.Sorted(maps.Keys(s.running))
	return &Outage{
		Code:  QuorumLost,
		Title: "NATS has lost its quorum",
		Detail: fmt.Sprintf("%d of %d servers are down or cut off from %s: %s. %s",
			len(missing), len(missing)+len(running), joinNames(running), joinNames(missing), quorumEffect),
		Fix: wayOut,
	}
}

func (s symptoms) describeLostStream(stream string, lost []string) *Outage {
	return &Outage{
		Code:  QuorumLost,
		Title: stream + " has lost its quorum",
		Detail: fmt.Sprintf("%d of its %d replicas are on servers that are down or cut off: %s. %s",
			len(lost), len(s.groups[stream]), joinNames(lost), quorumEffect),
		Fix: wayOut,
	}
}

// describeMissingLeader covers the servers that do not know their peers, as after a restart without a quorum.
func (s symptoms) describeMissingLeader(missing []string) *Outage {
	detail := "NATS server " + s.own + " knows no leader, and no other server is known to be up."
	cause := "at least half of the servers are down or cut off from it"
	if len(s.running) > 1 {
		detail = "NATS server " + s.own + " knows no leader, although " + joinNames(slices.Sorted(maps.Keys(s.running))) + " respond."
		cause = "it is out of storage, or at least half of the servers are down, cut off or out of storage"
	}
	return &Outage{
		Code:   QuorumLost,
		Title:  "NATS has no quorum",
		Detail: detail + mentionMissing(missing) + " An election takes up to 10 s. Beyond that, " + cause + ".",
		Fix:    wayOut + "\n# This lists the servers. A restarted embedded server also logs the names of those that it waits for.\n" + SuggestRemoval(s.needsOperator),
	}
}

// SuggestRemoval returns the command catga remove with some arguments.
func SuggestRemoval(needsOperator bool, args ...string) string {
	command := strings.Join(append([]string{"catga remove"}, args...), " ")
	if !needsOperator {
		return command
	}
	return "# NATS_PASSWORD must hold Cluster.OperatorPassword. For nats-server, name a user of the system account instead.\n" +
		command + " --user operator"
}

func nameServers(names []string) string {
	if len(names) == 1 {
		return "NATS server " + names[0]
	}
	return "NATS servers " + joinNames(names)
}

func joinNames(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}
