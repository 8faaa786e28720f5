package routegate

import (
	"fmt"
	"time"
)

// This file decides which routes are admitted, and explains why others are not. It has no clock and does no I/O.

// legacyDelay is how long a server must dial without a greeting before it counts as a plain nats-server. That rarely
// delays it, because its peers dial it too.
const legacyDelay = 3 * time.Second

// Identity tells servers and clusters apart even if they have the same names. Its JSON form is on the wire and on disk.
type Identity struct {
	Server    string `json:"server"`
	Cluster   string `json:"cluster"`
	ServerID  string `json:"server_id"`            // random, and as old as the data directory
	ClusterID string `json:"cluster_id,omitempty"` // empty until the server has learned it
}

// peer is what is known about one process of another server.
type peer struct {
	identity    *Identity // from its greeting
	answer      answer    // to this server's greeting
	firstDialed time.Time
	isAdmitted  bool
}

func (p peer) isUnchecked() bool { return p.identity == nil && p.answer == unanswered }

type answer int

const (
	unanswered answer = iota
	accepted
	refused
)

// identityAdvice keeps the data, because a wrong address explains a conflict as well as an outdated disk does.
const identityAdvice = "check Cluster.Peers and Name; if they are right, one Dir is outdated, " +
	"such as a disk from before a restore or a replacement: move that Dir away, and keep it"

// findConflict returns why a server must not connect to this one, or "". routed holds those that are connected.
func findConflict(own, other Identity, routed []Identity) string {
	if own.ClusterID != "" && other.ClusterID != "" && own.ClusterID != other.ClusterID {
		return fmt.Sprintf("server %q belongs to another cluster named %q (identity %s instead of %s): %s",
			other.Server, other.Cluster, other.ClusterID, own.ClusterID, identityAdvice)
	}
	for _, r := range routed {
		if r.Server == other.Server && r.ServerID != other.ServerID {
			return fmt.Sprintf("a server with another directory is connected already under the duplicate name: %q", other.Server)
		}
	}
	return ""
}

// judgeRoute decides on a route that p has dialed. While the result is unanswered, a greeting can still change it.
func judgeRoute(own Identity, p peer, routed []Identity, now time.Time) answer {
	switch {
	case p.identity != nil && findConflict(own, *p.identity, routed) != "":
		return refused
	case p.answer != unanswered:
		return p.answer
	case p.isAdmitted:
		return accepted
	case p.identity == nil && now.Sub(p.firstDialed) < legacyDelay:
		return unanswered
	case p.identity != nil && p.identity.ClusterID != "" && own.ClusterID == "":
		// A new server joins the cluster that it dials, and not one that happens to dial its address.
		return unanswered
	}
	return accepted
}

// Outcome is the result of greeting an address.
type Outcome int

// These are the outcomes. A later one says more about why a cluster does not form.
const (
	Accepted      Outcome = iota
	Unreachable           // Nothing accepts connections at the address.
	NoHandshake           // Something accepts connections, and does not speak the protocol of routes with these TLS settings.
	WrongIdentity         // The other server belongs to another cluster, or is connected to a namesake of this one.
	WrongCluster          // Its cluster has another name.
	WrongSecret
	Namesake // It belongs to this cluster, and has the name of this server.
)

// Explain returns the cause of an outcome, and one piece of advice that destroys no data.
func (o Outcome) Explain(own Identity) string {
	switch o {
	case Unreachable:
		return "start them, or correct Cluster.Peers"
	case NoHandshake:
		return "a peer accepts connections, but no route: compare Cluster.TLS on all servers, and check Cluster.Peers"
	case WrongIdentity:
		if own.ClusterID == "" {
			return fmt.Sprintf("the cluster is connected to another server named %q: stop that one, or correct Name", own.Server)
		}
		return fmt.Sprintf("a peer belongs to another cluster named %q, or is connected to another server named %q: %s",
			own.Cluster, own.Server, identityAdvice)
	case WrongCluster:
		return fmt.Sprintf("the cluster of a peer is not named %q: use the same Cluster.Name on all servers", own.Cluster)
	case WrongSecret:
		return "two servers have different secrets: use the same Cluster.Secret on all of them"
	case Namesake:
		return fmt.Sprintf("another server has the duplicate name: %q: give each server a Name and a Dir of its own", own.Server)
	}
	return ""
}
