package staging

import (
	"fmt"
	"slices"

	"github.com/catga/catga-go/embedded/internal/backup"
	"github.com/catga/catga-go/embedded/internal/failure"
)

// This file decides whether an empty cluster restores a backup, and which. It has no clock and does no I/O.

// inventory is a receiver's response on wire.RestoreInventory. Its JSON form is part of the protocol.
type inventory struct {
	Backups  []backup.Summary `json:"backups,omitempty"`   // those that can affect the choice
	Problem  string           `json:"problem,omitempty"`   // why its path or its backup cannot be used
	SetAside string           `json:"set_aside,omitempty"` // the directory with its damaged copies, if that is not empty

	IsRestoring bool `json:"is_restoring,omitempty"` // Its streams are from an unfinished restore.
	IsPrepared  bool `json:"is_prepared,omitempty"`  // It also knows the new identity of the cluster.
	// Loading is set before the server asks the others, so that of two loading servers at least one sees the other.
	Loading *backup.Summary `json:"loading,omitempty"`
}

// planRestore decides for a cluster whose servers are all up, and in which no member is known to have valid data.
func planRestore(peers survey) (verdict, error) {
	members := peers.withRole(roleMember)
	receivers := peers.withRole(roleReceiver)
	if silent := receivers.where(func(p peerState) bool { return p.inventory == nil }); len(silent) > 0 {
		return waitFor("waiting for %s to list its backups: it is probably restarting", silent), nil
	}
	restoring := receivers.where(func(p peerState) bool { return p.inventory.IsRestoring })
	if peers.haveData() && len(restoring) == 0 {
		return verdict{}, incompleteCopyError()
	}
	for _, p := range receivers {
		if p.inventory.SetAside != "" {
			return waitFor("server %s has damaged copies in %s, which may be newer than any backup: move that directory away to restore",
				p.name, p.inventory.SetAside), nil
		}
	}
	chosen, isFound, err := chooseBackup(receivers)
	switch {
	case err != nil:
		return verdict{}, restoreError(err)
	case !isFound && peers.haveData():
		return verdict{}, failure.Errorf(failure.ErrRestore, "the cluster has an unfinished restore, and no server has a backup: "+
			"correct RestoreFrom, or empty all directories to start without data")
	case !isFound:
		return verdict{action: actionStartEmpty}, nil
	case len(members) > 0:
		return waitFor("there is a backup to restore: restart %s with RestoreFrom and an empty Dir", members), nil
	}
	return verdict{action: actionRestore, backup: chosen}, nil
}

// chooseBackup keeps to a backup that is being loaded, even if a server has restarted with a newer one.
func chooseBackup(receivers survey) (_ backup.Summary, isFound bool, _ error) {
	var offered, loading []backup.Summary
	for _, p := range receivers {
		if p.inventory.Problem != "" {
			return backup.Summary{}, false, fmt.Errorf("server %s: %s", p.name, p.inventory.Problem)
		}
		offered = append(offered, p.inventory.Backups...)
		if p.inventory.Loading != nil {
			loading = append(loading, *p.inventory.Loading)
		}
	}
	if len(loading) == 1 {
		return loading[0], true, nil
	}
	if !slices.ContainsFunc(offered, func(s backup.Summary) bool { return !s.IsEmpty }) {
		return backup.Summary{}, false, nil
	}
	chosen, err := backup.Choose(offered)
	return chosen, true, err
}

// judgeTurn returns why the server with the chosen backup cannot load it yet, or "".
func judgeTurn(peers survey, own string) (reason string) {
	if rivals := peers.where(func(p peerState) bool { return p.name != own && p.inventory.Loading != nil }); len(rivals) > 0 {
		return fmt.Sprintf("waiting for %s to stop loading another backup", rivals)
	}
	if late := peers.where(func(p peerState) bool { return !p.inventory.IsPrepared }); len(late) > 0 {
		return fmt.Sprintf("waiting for %s to learn the new identity of the cluster", late)
	}
	return ""
}

const restoreErrorPrefix = "cannot restore: "

func restoreError(err error) error {
	return failure.Errorf(failure.ErrRestore, "%s%w", restoreErrorPrefix, err)
}
