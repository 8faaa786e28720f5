package routegate

import (
	"fmt"
	"time"
)

// This file decides which routes are admitted. It has no clock and does no I/O.

// legacyDelay is how long a server must dial without a greeting before it counts as one of an earlier release. That rarely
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

// findConflict returns why a server must not connect to this one, or "". routed holds those that are connected.
func findConflict(own, other Identity, routed []Identity) string {
	if own.ClusterID != "" && other.ClusterID != "" && own.ClusterID != other.ClusterID {
		return fmt.Sprintf("server %q belongs to another cluster named %q (identity %s instead of %s): "+
			"correct Cluster.Peers on both clusters, or empty the Dir of a server that should change clusters",
			other.Server, other.Cluster, other.ClusterID, own.ClusterID)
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
