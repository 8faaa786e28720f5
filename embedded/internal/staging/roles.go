package staging

import (
	"fmt"
	"slices"
	"strings"

	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/embedded/internal/failure"
)

// This file decides what each server does in a growth or a restore. It has no clock and does no I/O.

// role is a server's part in filling a cluster, which it announces in its metadata.
type role string

const (
	roleMember   role = "" // The server has started as usual.
	roleSource   role = "source"
	roleReceiver role = "receiver"
)

// peerState is a server's response to a survey.
type peerState struct {
	name    string
	role    role
	hasData bool // Its clustered store has streams.

	hasRestoreFrom bool
	wasRestored    bool       // Its directory was marked as restored at the start.
	inventory      *inventory // nil unless the server is a receiver, and has been asked
}

// survey holds the servers that have responded, including this one.
type survey []peerState

func (s survey) where(match func(peerState) bool) survey {
	return slices.DeleteFunc(slices.Clone(s), func(p peerState) bool { return !match(p) })
}

func (s survey) withRole(r role) survey {
	return s.where(func(p peerState) bool { return p.role == r })
}

func (s survey) haveData() bool {
	return slices.ContainsFunc(s, func(p peerState) bool { return p.hasData })
}

func (s survey) listNames() (names []string) {
	for _, p := range s {
		names = append(names, p.name)
	}
	slices.Sort(names)
	return names
}

func (s survey) String() string { return strings.Join(s.listNames(), " and ") }

// judgeAsSource returns why the source cannot copy yet, or "". It overwrites the cluster, so all others must be receivers.
func judgeAsSource(peers survey, servers int) (reason string, _ error) {
	sources := peers.withRole(roleSource)
	members := peers.withRole(roleMember)
	switch {
	case len(sources) > 1:
		return "", twoSourcesError(sources)
	case members.haveData():
		return "", failure.Errorf(failure.ErrDirMode,
			"the cluster of %s already has data, which cannot be merged with that of this standalone server: "+
				"start either this server or all others with an empty Dir", members)
	case len(members) > 0:
		return fmt.Sprintf("restart %s with Cluster.Grow", members), nil
	case len(peers) < servers:
		return describeAbsence(peers, servers), nil
	}
	return "", nil
}

// action is what a receiver does next.
type action int

const (
	actionWait        action = iota
	actionAwaitSource        // like actionWait, but a growth overwrites an unfinished restore
	actionJoin               // The cluster has its data.
	actionStartEmpty
	actionListBackups // The inventories decide: see planRestore.
	actionRestore
)

// verdict is a receiver's conclusion from a survey.
type verdict struct {
	action action
	reason string         // why it waits
	backup backup.Summary // for actionRestore
}

func waitFor(format string, args ...any) verdict {
	return verdict{action: actionWait, reason: fmt.Sprintf(format, args...)}
}

// judgeAsReceiver decides for a receiver. isRestoring means that its streams, if any, are from an unfinished restore.
func judgeAsReceiver(peers survey, servers int, isRestoring bool) (verdict, error) {
	sources := peers.withRole(roleSource)
	members := peers.withRole(roleMember)
	isFilled := members.haveData() // The source has committed, or this server replaces a lost one.
	if isRestoring {               // A member without RestoreFrom can have received a part of the backup.
		isFilled = len(members.where(func(p peerState) bool { return p.wasRestored })) > 0
	}
	switch {
	case len(sources) > 1:
		return verdict{}, twoSourcesError(sources)
	case len(sources) == 1:
		return verdict{action: actionAwaitSource, reason: fmt.Sprintf("waiting for the data of server %s", sources)}, nil
	case isFilled:
		return verdict{action: actionJoin}, nil
	case len(peers) < servers:
		return waitFor("%s", describeAbsence(peers, servers)), nil
	case !isRestoring && len(members) > 0 && peers.haveData(): // The source has committed, and has no replica itself.
		return verdict{action: actionJoin}, nil
	case isRestoring, len(peers.where(func(p peerState) bool { return p.hasRestoreFrom })) > 0:
		return verdict{action: actionListBackups}, nil
	case peers.haveData():
		return verdict{}, incompleteCopyError()
	}
	return verdict{action: actionStartEmpty}, nil
}

func incompleteCopyError() error {
	return failure.Errorf(failure.ErrDirMode, "the cluster has an incomplete copy of a standalone server, "+
		"and no server has the original: correct the Dir of that server, or empty all directories and restore a backup")
}

// judgeAsMember returns why a server that starts as usual is not ready yet, or "". Receivers are about to restart.
func judgeAsMember(peers survey, startedEmpty bool) (reason string, _ error) {
	sources := peers.withRole(roleSource)
	receivers := peers.withRole(roleReceiver)
	switch {
	case startedEmpty && len(sources) > 0:
		return "", failure.Errorf(failure.ErrDirMode,
			"server %s is growing into this cluster: set Cluster.Grow (CATGA_GROW=true) on all servers", sources)
	case len(receivers) > 0:
		return fmt.Sprintf("waiting for %s to finish growing or restoring", receivers), nil
	}
	return "", nil
}

func describeAbsence(peers survey, servers int) string {
	return fmt.Sprintf("%d of %d servers are up", len(peers), servers)
}

func twoSourcesError(sources survey) error {
	return failure.Errorf(failure.ErrDirMode,
		"the servers %s each have the data of a standalone server, which cannot be merged: "+
			"give all but one of them an empty Dir", sources)
}
