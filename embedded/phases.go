package embedded

import (
	"cmp"
	"strings"
	"time"

	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/integrity"
)

// This file says what Start does, in which order, and when it gives up. It has no clock and does no I/O: start.go runs the
// phases, and collects their facts.
//
// Unless a comment names a timeout, a phase waits for as long as the context of Start allows, because machines can start
// hours apart. Any phase also fails on an error of its own, such as a locked directory or an address that is in use.

// phase is a step of Start.
type phase int

// These are the phases in their usual order. An in-memory server begins with phaseLaunch.
const (
	phaseOpen     phase = iota // Lock the directory, and set the Raft timers.
	phaseReceive               // Take part in a growth or a restore, as a clustered server without data.
	phaseClaim                 // Bind the directory to the name and the mode of the server.
	phaseRestore               // Restore a backup on a standalone server without data.
	phaseCheck                 // Verify the files, and that a directory in use still has them.
	phaseConsult               // Ask the peers about the files, through a scout that can neither vote nor lead.
	phaseRepair                // Set damaged copies aside, or salvage them.
	phaseComplete              // Complete the copies that phaseUnblock has chosen, through a scout.
	phaseGrow                  // Copy the standalone store to the cluster, and return to phaseClaim.
	phaseLaunch                // Rotate the encryption key, refuse a clone of a running peer, and start nats-server.
	phaseRecover               // Wait until a standalone server is healthy. The next six phases are for a clustered one.
	phaseCatchUp               // Wait for a leader, for current replicas, and up to routesTimeout for the routes.
	phaseUnblock               // Ask the peers how to complete the copies that keep their streams from electing a leader.
	phaseConfirm               // Compare the copies that had no leader during phaseConsult.
	phaseMeet                  // Wait for peers that are still growing or restoring.
	phaseProbe                 // Prove that a write succeeds.
	phaseIdentify              // Learn the identity of the cluster.
	phaseRestart               // Stop nats-server for a repair or for other timers, and return to phaseCheck.
	phaseConnect               // Connect this process.
	phaseReady
)

const (
	// scoutRouteTimeout is how long a scout without damage waits for a quorum of other servers to connect.
	scoutRouteTimeout = 500 * time.Millisecond
	// unhealthyTimeout is how long a standalone server may be unhealthy. Its recovery is complete when it has been launched.
	unhealthyTimeout = time.Second
	// stalemateTimeout leaves time for the election of any replica that is complete.
	stalemateTimeout = 15 * time.Second
	// stallTimeout is how long a replica may fail to apply its Raft log before the server restarts to check its files again.
	stallTimeout = 5 * time.Second
	// storageTimeout lets a server that lacks storage catch up with a later change that resolves that.
	storageTimeout = 10 * time.Second
	// routesTimeout keeps a peer that is failing from delaying the start. nats-server dials a route once per second.
	routesTimeout = 10 * time.Second
	// confirmTimeout is how long a healthy server tries to compare its copies before it starts without that.
	confirmTimeout = time.Minute
	// identityTimeout gives a new server the time to store the identity of its cluster before it stores data.
	identityTimeout = time.Second
	// usualStartTime is how long a start in a complete cluster may take without a warning. It allows for two elections.
	usualStartTime = 19 * time.Second
)

// facts is what the phases have found so far.
type facts struct {
	// These fields come from the configuration.
	dir        string // empty for an in-memory server
	servers    int    // 0 for a standalone server
	mayGrow    bool
	mayRestore bool

	// These fields describe the directory, until nats-server is launched.
	mode         string
	hasStreams   bool
	hasLostStore bool // The directory has been in use, and its store is gone.

	store integrity.Status
	round integrity.Round // the latest of phaseConsult

	member           memberFacts
	hasRetriedReplay bool
	wantedTimeout    time.Duration // If not 0, the peers have another election timeout than the server has guessed: see election.go.
}

// memberFacts describes the running server. Each duration says for how long its condition has held, or is 0 if it does not.
type memberFacts struct {
	uptime          time.Duration
	hasAllPeers     bool
	hasLeader       bool
	isVoter         bool
	hasDroppedVoter bool   // while it replayed its log
	problems        string // those of its health check
	storageAdvice   string
	refill          string // what it is waiting for before it may vote freely
	unrouted        string // the running servers to which it lacks routes
	obstacle        string // what phaseMeet or phaseProbe is waiting for
	stalemate       string // what phaseUnblock is waiting for

	stalled        time.Duration
	inStalemate    time.Duration
	lackingStorage time.Duration
	lackingRoutes  time.Duration
	unconfirmed    time.Duration
	unidentified   time.Duration
}

func (m memberFacts) hasFailedReplay() bool { return m.stalled > stallTimeout }

func (f facts) isClustered() bool { return f.servers > 0 }

func (f facts) mayBeFilled() bool { return f.mayGrow || f.mayRestore }

// isSource reports whether a directory that is no receiver has the standalone store that the cluster grows from.
func (f facts) isSource() bool { return f.mayGrow && f.mode == datadir.ModeStandalone }

// isReceiver reports whether the directory waits to be filled. One without streams counts as new in any mode, because an
// attempt without Grow often comes first.
func (f facts) isReceiver() bool {
	if f.hasLostStore && !f.mayRestore { // Grow can stay set, and must not hide the loss.
		return false
	}
	isEmpty := !f.hasStreams && f.mode != datadir.ModeGrown
	return f.isClustered() && f.mayBeFilled() && (isEmpty || f.mode == datadir.ModeGrowing)
}

// step is what follows a phase: another phase, a wait before that, or a refusal.
type step struct {
	phase   phase
	reason  string // why Start waits
	isUsual bool   // Every healthy start has this wait, so it is not logged.
	refusal error
}

func proceedTo(p phase) step { return step{phase: p} }

func waitFor(p phase, reason string) step { return step{phase: p, reason: reason} }

func giveUp(sentinel error, format string, args ...any) step {
	return step{refusal: failure.Wrap(ErrNotReady, failure.Errorf(sentinel, format, args...))}
}

func firstPhase(f facts) phase {
	if f.dir == "" {
		return phaseLaunch
	}
	return phaseOpen
}

// nextStep decides what follows a phase that has run without an error.
func nextStep(done phase, f facts) step {
	switch done {
	case phaseOpen:
		if f.isReceiver() {
			return proceedTo(phaseReceive)
		}
		return proceedTo(phaseClaim)
	case phaseReceive, phaseGrow:
		return proceedTo(phaseClaim)
	case phaseClaim:
		if !f.isClustered() && f.mayRestore && !f.hasStreams {
			return proceedTo(phaseRestore)
		}
		return proceedTo(phaseCheck)
	case phaseRestore, phaseRestart:
		return proceedTo(phaseCheck)
	case phaseCheck:
		return afterCheck(f)
	case phaseConsult:
		return afterConsult(f)
	case phaseRepair:
		if f.isSource() {
			return proceedTo(phaseGrow)
		}
		if f.store.HasCompletions {
			return proceedTo(phaseComplete)
		}
		return proceedTo(phaseLaunch)
	case phaseComplete:
		return proceedTo(phaseLaunch)
	case phaseLaunch:
		if f.isClustered() {
			return proceedTo(phaseCatchUp)
		}
		return proceedTo(phaseRecover)
	case phaseRecover:
		return afterRecover(f)
	case phaseCatchUp:
		return afterCatchUp(f)
	case phaseUnblock:
		if f.store.HasCompletions {
			return proceedTo(phaseRestart)
		}
		return waitFor(phaseCatchUp, cmp.Or(f.member.stalemate, "a stream has no leader"))
	case phaseConfirm:
		return afterConfirm(f)
	case phaseMeet:
		return unlessBlocked(f, phaseProbe)
	case phaseProbe:
		return unlessBlocked(f, phaseIdentify)
	case phaseIdentify:
		return afterIdentify(f)
	}
	return proceedTo(phaseReady)
}

func afterCheck(f facts) step {
	isInDoubt := f.store.IsDamaged || f.store.Unconfirmed != ""
	if isInDoubt && f.mode == datadir.ModeCluster {
		return proceedTo(phaseConsult)
	}
	return repairOrGiveUp(f)
}

// afterConsult waits for as long as the peers can still improve the outcome.
func afterConsult(f facts) step {
	var isDone bool
	switch waited := f.round.Waited; {
	case f.store.MayImprove:
		isDone = f.store.IsAccepted && waited > integrity.ElectionTimeout
	case f.store.Obstacles != "":
		isDone = waited > failure.RefusalDelay
	case f.store.Unconfirmed == "":
		isDone = true
	case f.round.RunningPeers > f.servers/2: // They can elect leaders without this server.
		isDone = waited > integrity.ElectionTimeout
	default:
		isDone = f.round.Peers >= f.servers-1 || waited > scoutRouteTimeout
	}
	switch {
	case isDone:
		return repairOrGiveUp(f)
	case f.store.Obstacles != "":
		return waitFor(phaseConsult, f.store.Obstacles)
	}
	return step{phase: phaseConsult, reason: "the server is still comparing its streams with their other replicas", isUsual: true}
}

func repairOrGiveUp(f facts) step {
	if f.store.Refusal != "" {
		return giveUp(ErrDamaged, "%s", f.store.Refusal)
	}
	return proceedTo(phaseRepair)
}

func afterRecover(f facts) step {
	switch m := f.member; {
	case m.problems == "":
		return proceedTo(phaseConnect)
	case m.uptime < unhealthyTimeout:
		return waitFor(phaseRecover, m.problems)
	}
	return giveUp(ErrNotReady, "JetStream is not ready: %s: free some space if the disk is full, set EncryptionKey "+
		"if the directory %s is encrypted, restore it from a backup, or move the stream's directory away to start without it",
		f.member.problems, f.dir)
}

func afterCatchUp(f facts) step {
	switch m := f.member; {
	case f.wantedTimeout != 0, m.hasDroppedVoter:
		return proceedTo(phaseRestart)
	case !m.hasLeader:
		return catchUpAgain(f, "the cluster has no leader")
	case !m.isVoter:
		return catchUpAgain(f, "this server is not a voting member of the cluster yet. "+
			"If it was removed in the last five minutes, wait, or start it with a new Name and an empty Dir")
	case m.inStalemate > stalemateTimeout:
		return proceedTo(phaseUnblock)
	case m.hasFailedReplay() && !f.hasRetriedReplay: // It can leave a damaged block, which the peers replace.
		return proceedTo(phaseRestart)
	case m.lackingStorage > storageTimeout:
		return giveUp(ErrNotReady, "%s (%.300s)", m.storageAdvice, m.problems)
	case m.refill != "":
		return catchUpAgain(f, strings.TrimSuffix(m.refill+"; "+m.problems, "; "))
	case m.problems != "":
		return catchUpAgain(f, m.problems)
	case m.lackingRoutes > 0 && m.lackingRoutes < routesTimeout:
		return catchUpAgain(f, "the routes for the messages of clients are not connected yet")
	case f.store.Unconfirmed != "" && m.unconfirmed < confirmTimeout:
		return proceedTo(phaseConfirm)
	}
	return meetOrProbe(f)
}

// catchUpAgain returns to phaseCatchUp after a wait, because the server may have fallen behind meanwhile.
func catchUpAgain(f facts, reason string) step {
	return step{phase: phaseCatchUp, reason: reason, isUsual: f.member.hasAllPeers && f.member.uptime < usualStartTime}
}

func afterConfirm(f facts) step {
	switch {
	case f.store.IsDamaged:
		return proceedTo(phaseRestart)
	case f.store.Unconfirmed != "":
		return catchUpAgain(f, "comparing "+f.store.Unconfirmed+" with its other replicas after a crash")
	}
	return meetOrProbe(f)
}

func meetOrProbe(f facts) step {
	if !f.hasStreams || f.mayBeFilled() {
		return proceedTo(phaseMeet)
	}
	return proceedTo(phaseProbe)
}

func unlessBlocked(f facts, next phase) step {
	if f.member.obstacle != "" {
		return catchUpAgain(f, f.member.obstacle)
	}
	return proceedTo(next)
}

func afterIdentify(f facts) step {
	if waited := f.member.unidentified; !f.hasStreams && waited > 0 && waited < identityTimeout {
		return step{phase: phaseIdentify, reason: "the server is still learning the identity of its cluster", isUsual: true}
	}
	return proceedTo(phaseConnect)
}
