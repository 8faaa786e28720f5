package capacity

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio/replicas"
)

// This file surveys the NATS servers. Only the system account can ask a server about its health, so the verdict rests on
// what the leaders of the streams say about their followers. It needs no earlier sample, because the catga command has
// none. The file has no clock and does no I/O.

// Server describes a NATS server. Its figures cover the streams of one cluster.
type Server struct {
	Name     string
	Version  string // empty if the server has not identified itself
	State    replicas.ServerState
	Silence  time.Duration // for how long its replicas have been silent, if it is down or stalled
	Leads    int           // the streams that it leads
	Replicas int           // the streams that are assigned to it
	Current  int           // those of them that are up to date
	Bytes    int64         // the size of those streams at their leaders
	Reserved int64         // the sum of their size limits

	evidence replicas.Evidence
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
	Size    Size
	// Tolerates is how many more servers can fail without making a stream unavailable.
	Tolerates int
	// NeedsOperator is the argument of SuggestRemoval. It is set only while a server is down or surplus.
	NeedsOperator bool
}

// listHosts returns the names of the servers that should have a replica, with repetitions.
func listHosts(streams []reading) (names []string) {
	for _, s := range streams {
		names = append(names, s.info.Cluster.Leader)
		for _, f := range replicas.OfStream(s.info).Followers {
			names = append(names, f.Name)
		}
	}
	return names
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
		s.State = s.evidence.Judge()
		if s.State != replicas.Down {
			up++
		}
		r.Servers = append(r.Servers, *s)
	}
	r.Size = judgeSize(r.Servers, running)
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
	leader.evidence.IsHeard = true
	for _, f := range replicas.OfStream(s.info).Followers {
		server := v.addReplica(f.Name, s.Stream)
		server.evidence.Followers++
		_, isRunning := v.running[server.Name]
		ignoresPings := !isRunning && len(v.running) > 1 // The connected server is known without a ping.
		if f.Voting {
			set.voters++
		}
		if f.IsHeard() {
			server.evidence.IsHeard = true
		}
		switch {
		case f.IsLost(isRunning), ignoresPings && f.IsUnreachable():
			server.evidence.Lost++
			server.Silence = max(server.Silence, f.Silence)
		case f.KeepsUp() && !slices.Contains(s.stuck, f.Name):
			server.evidence.KeepingUp++
			server.Current++
			set.Current++
		}
	}
	return set
}

func (v survey) addServer(name string) *Server {
	id, isRunning := v.running[name]
	evidence := replicas.Evidence{IsRunning: isRunning, IsHeard: isRunning}
	v.servers[name] = cmp.Or(v.servers[name], &Server{Name: name, Version: id.Version, evidence: evidence})
	return v.servers[name]
}

func (v survey) addReplica(server string, of Stream) *Server {
	s := v.addServer(server)
	s.Replicas++
	s.Bytes += of.Bytes
	s.Reserved += max(of.MaxBytes, 0)
	return s
}
