package capacity

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file judges the NATS servers. Only the system account can ask a server about its health, so the verdict rests on
// what the leaders of the streams say about their followers. It needs no earlier sample, because the catga command has
// none. The file has no clock and does no I/O.

const (
	// silentAfter is how long a replica may ignore its leader, which sends it a heartbeat every second.
	silentAfter = 10 * time.Second
	// heardWithin is how recent a reply of a replica must be to prove that its server is running.
	heardWithin = 2 * time.Second
	// maxLag is how many writes a current replica may lack. Under load, the slowest one always lacks a few.
	maxLag = 1000
)

// ServerState is the health of a server.
type ServerState string

// The states of a server.
const (
	Up      ServerState = "up"
	Lagging ServerState = "lagging" // Some of its replicas are not current.
	Stalled ServerState = "stalled" // It is running but ignores the leaders, as a server does at its storage limit.
	Down    ServerState = "down"    // It has stopped, or the other servers cannot reach it.
)

// Server describes a NATS server. Its figures cover the streams of one cluster.
type Server struct {
	Name     string
	Version  string // empty if the server has not identified itself
	State    ServerState
	Silence  time.Duration // for how long its replicas have been silent, if it is down or stalled
	Leads    int           // the streams that it leads
	Replicas int           // the streams that are assigned to it
	Current  int           // those of them that are up to date
	Bytes    int64         // the size of those streams at their leaders
	Reserved int64         // the sum of their size limits

	silent  int // replicas
	isHeard bool
}

// ReplicaSet counts the replicas of one stream.
type ReplicaSet struct {
	Name, NATSName string // as in Stream
	Wanted         int    // as configured
	Current        int    // including the leader
	voters         int
}

// Replication is the health of the servers and of the replicas on them.
type Replication struct {
	Servers []Server // sorted by name
	Streams []ReplicaSet
	// Tolerates is how many more servers can fail without making a stream unavailable.
	Tolerates int
}

// nameOf returns the name of a follower. If the leader has not seen that server since its own start, the name is a
// sentence, and nameOf returns the peer ID in it.
func nameOf(peer *jetstream.PeerInfo) string {
	if _, id, ok := strings.Cut(peer.Name, "(peerID: "); ok {
		return strings.TrimSuffix(id, ")")
	}
	return peer.Name
}

// listHosts returns the names of the servers that should have a replica, with repetitions.
func listHosts(streams []reading) (names []string) {
	for _, s := range streams {
		names = append(names, s.info.Cluster.Leader)
		for _, peer := range s.info.Cluster.Replicas {
			names = append(names, nameOf(peer))
		}
	}
	return names
}

// measureSilence returns for how long a follower has not answered the current leader of its stream.
func measureSilence(info *jetstream.StreamInfo, peer *jetstream.PeerInfo) time.Duration {
	since := info.Cluster.LeaderSince
	if since == nil || peer.Pending {
		return peer.Active
	}
	term := info.TimeStamp.Sub(*since)
	if peer.Active == 0 && !peer.Current { // It has never answered.
		return term
	}
	return min(peer.Active, term)
}

// mayBeMomentary reports whether a follower looks unhealthy in a way that a burst of writes can explain: it lacks many
// of them, or has answered so recently that a coarse clock cannot tell that from never.
func mayBeMomentary(peer *jetstream.PeerInfo) bool {
	return !peer.Current && !peer.Offline && (peer.Active == 0 || peer.Lag > maxLag && peer.Active < heardWithin)
}

// survey collects the evidence about each server, by name.
type survey struct {
	running map[string]identity
	servers map[string]*Server
}

// judgeReplication combines the confirmed descriptions of streams with the servers that have identified themselves.
func judgeReplication(streams []reading, running map[string]identity) (r Replication) {
	v := survey{running: running, servers: map[string]*Server{}}
	for _, s := range streams {
		r.Streams = append(r.Streams, v.addStream(s))
	}
	up := 0
	for _, name := range slices.Sorted(maps.Keys(v.servers)) {
		s := v.servers[name]
		s.State = s.judge()
		if s.State != Down {
			up++
		}
		r.Servers = append(r.Servers, *s)
	}
	r.Tolerates = countSpare(up, len(r.Servers)) // All servers vote on the creation of streams and consumers.
	for _, set := range r.Streams {
		r.Tolerates = min(r.Tolerates, countSpare(set.Current, set.voters))
	}
	return r
}

// countSpare returns how many of the healthy voters a Raft group does not need for its quorum.
func countSpare(healthy, voters int) int { return max(healthy-(voters/2+1), 0) }

func (v survey) addStream(s reading) ReplicaSet {
	group := s.info.Cluster
	for name, id := range v.running { // A server of the same NATS cluster is listed even if it has no replica.
		if id.JetStream && id.Cluster != "" && id.Cluster == group.Name {
			v.addServer(name)
		}
	}
	set := ReplicaSet{Name: s.Name, NATSName: s.NATSName, Wanted: s.info.Config.Replicas, Current: 1, voters: 1}
	leader := v.addReplica(group.Leader, s.Stream)
	leader.Leads++
	leader.Current++
	leader.isHeard = true
	for _, peer := range group.Replicas {
		server := v.addReplica(nameOf(peer), s.Stream)
		_, isRunning := v.running[server.Name]
		silence := measureSilence(s.info, peer)
		if !peer.Pending {
			set.voters++
		}
		if !peer.Offline && peer.Active > 0 && peer.Active < heardWithin {
			server.isHeard = true
		}
		switch {
		case silence > silentAfter, peer.Offline && !isRunning:
			server.silent++
			server.Silence = max(server.Silence, silence)
		case !peer.Pending && peer.Lag <= maxLag:
			server.Current++
			set.Current++
		}
	}
	return set
}

func (v survey) addServer(name string) *Server {
	id, isRunning := v.running[name]
	v.servers[name] = cmp.Or(v.servers[name], &Server{Name: name, Version: id.Version, isHeard: isRunning})
	return v.servers[name]
}

func (v survey) addReplica(server string, of Stream) *Server {
	s := v.addServer(server)
	s.Replicas++
	s.Bytes += of.Bytes
	s.Reserved += max(of.MaxBytes, 0)
	return s
}

func (s *Server) judge() ServerState {
	switch {
	case s.silent > 0 && !s.isHeard:
		return Down
	case 2*s.silent > s.Replicas-s.Leads:
		return Stalled
	case s.Current < s.Replicas:
		return Lagging
	}
	return Up
}
