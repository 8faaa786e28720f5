package simulation

import (
	"fmt"
	"math"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

// duration is a length of fake time. As a point in time, it counts from when the bubble began.
type duration = program.Duration

const (
	millisecond = program.Millisecond
	second      = program.Second
	minute      = program.Minute
	hour        = program.Hour
	forever     = program.Forever
)

// epoch is when fake time begins.
var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func sinceEpoch(t time.Time) duration { return duration(t.Sub(epoch)) }

// stamp is a moment of the history. order tells apart the many things that happen at one instant of fake time.
type stamp struct {
	order int
	at    duration
}

// never is the end of what has not ended.
var never = stamp{math.MaxInt, 10 * forever}

func (s stamp) before(other stamp) bool { return s.order < other.order }
func (s stamp) String() string          { return fmt.Sprintf("%.3fs", s.at.Std().Seconds()) }

// history is what has happened. Each list is in the order in which its elements began.
type history struct {
	coreHistory
	calls   []*call
	runs    []*run
	marks   []mark
	faults  []fault
	repairs []repair
	skips   []skip
	backups []*backup
	probes  []probe
	final   snapshot
	rested  bool   // whether the cluster has come to rest
	leaked  string // the stack of a goroutine that has outlived its node

	replicaLimits map[string][]int64 // the final MaxBytes of each replica, by stream
	diskLoss      *diskLoss
	laggardLoss   *laggardLoss
	catchUpLoss   *catchUpLoss
	revival       *revival
	flood         *flood
	bulk          *bulk
	windowRestart *windowRestart
	dueChanges    []*dueChange
	churn         churnHistory
	missedNotices []missedNotice
}

// missedNotice is a call of Config.OnMissedBroadcasts on a member.
type missedNotice struct {
	process *process
	at      duration
}

// result is what the caller of an operation knows about its effect.
type result string

const (
	accepted result = "ok"
	refused  result = "refused"
	unknown  result = "unknown"
)

// call is one call of the API.
type call struct {
	program.Op
	begin, end stamp
	process    *process
	result     result
	err        error
	value      int      // the version of a coalesced body, or the value of a signal or a push
	processed  int      // the messages that a bulk operation has dropped or replayed, even if it has refused others
	position   duration // to which a group has moved
	job        jobs.Job // what Get has returned
	seen       []string // the entries of a log, or the jobs that List has returned
	replies    []reply
	values     bankValues
	runs       []bankValues // the accounts that each run of a transaction has seen
}

func (c *call) isOK() bool { return c.result == accepted }

// hasReturned reports whether the caller has lived to see the result.
func (c *call) hasReturned() bool { return c.end.at < c.process.died }

// outcome is how a run has ended.
type outcome string

const (
	done        outcome = "done"
	rejected    outcome = "rejected" // with a HandlerError, which ends a job
	permanent   outcome = "permanent"
	failed      outcome = "failed"
	snoozed     outcome = "snoozed"
	suspended   outcome = "suspended"
	interrupted outcome = "interrupted" // by an error of Catga, or by its context
	crashed     outcome = "crashed"
)

// run is one invocation of a handler.
type run struct {
	program.Spec
	begin, end stamp
	process    *process
	messageID  string // It differs from ID for a tick, a broadcast, and the runs of Coalesce and Reusable.
	handler    string // the kind, or the subscription for an event
	group      string
	version    int // of a coalesced body
	attempt    int
	isLast     bool
	fence, seq uint64
	sent       duration

	// isReplay is set unless the run of a job with undos is known to run forward.
	isReplay bool

	outcome  outcome
	canceled stamp    // when its context was canceled, or never
	delay    duration // of Snooze or RetryAfter
	value    int      // the result of a job
}

// finishes reports whether the run completes its message.
func (r *run) finishes() bool { return r.outcome == done || r.outcome == rejected }

// dies reports whether the run turns its message into a dead letter.
func (r *run) dies() bool {
	return r.outcome == permanent || r.isLast && (r.outcome == failed || r.outcome == interrupted)
}

// releasesKey reports whether the next message of the run's key may start.
func (r *run) releasesKey() bool { return r.finishes() || r.dies() || r.outcome == suspended }

// sighting is what a job's handler has seen.
type sighting string

const (
	stepExecutes  sighting = "executes step"
	stepReturns   sighting = "gets step"
	waitBegins    sighting = "waits for"
	waitEnds      sighting = "has waited for"
	awaitBegins   sighting = "awaits" // The name lists the children.
	childEnded    sighting = "has awaited"
	childNotFound sighting = "misses"
	anyBegins     sighting = "waits for any in"
	anyEnds       sighting = "has decided"
	tryFails      sighting = "fails in step"
	undoReached   sighting = "reaches undo"
	undoBegins    sighting = "begins undo"
	undoFails     sighting = "fails in undo"
	undoSucceeds  sighting = "has undone"
)

// mark is one sighting.
type mark struct {
	stamp
	run     *run
	what    sighting
	name    string
	value   int      // of a step, a signal or a push, or the position of an undo; 0 for a timeout
	timeout duration // of a wait, or how long a backoff or an undo takes

	winner   string   // of AwaitAny, such as "push p"
	children []string // that AwaitAny waits for
}

// fault is a period in which a fault was in force.
type fault struct {
	verb     program.Verb
	node     string // the node that it has struck, or "" for a fault of NATS
	server   int    // the server of a cluster that it has struck, if any
	from, to duration
}

// isAbsence reports whether the process has exited. Such a fault lasts until its successor has joined.
func (f fault) isAbsence() bool { return f.verb == program.Kill || f.verb == program.Leave }

// strikes reports whether the fault is one of NATS or of a given node.
func (f fault) strikes(node string) bool { return f.node == "" || f.node == node }

// repair is a job that the reconciler has found without a message.
type repair struct {
	id string
	at duration
}

// skip is a tick that a member has skipped because of SkipIfBusy.
type skip struct {
	schedule string
	at       duration
}

// snapshot is what the cluster says about itself.
type snapshot struct {
	begin, end duration            // A job can expire while the snapshot is taken.
	jobs       map[string]jobs.Job // from Get
	listed     map[string]jobs.Job // from List
	byState    map[jobs.State][]jobs.Job
	timelines  map[string][]jobs.Event // of the jobs that were sent a push or a signal
	queued     []cluster.QueuedMessage
	dead       []cluster.DeadLetter
	overview   cluster.Overview
}

// listUnfinished returns what Overview reports as waiting or running.
func (s snapshot) listUnfinished() (all []string) {
	for _, k := range s.overview.Kinds {
		if k.Waiting+k.Running > 0 {
			all = append(all, fmt.Sprintf("%s: %d waiting, %d running", k.Kind, k.Waiting, k.Running))
		}
	}
	for _, f := range s.overview.Flows {
		if f.Waiting+f.Running > 0 {
			all = append(all, fmt.Sprintf("the lanes of %s: %d waiting, %d running", f.Kind, f.Waiting, f.Running))
		}
	}
	for _, k := range s.overview.Keys {
		all = append(all, fmt.Sprintf("key %s: %d waiting", k.Key, k.Waiting))
	}
	for _, sub := range s.overview.Subscriptions {
		if sub.Lag+sub.Lost > 0 {
			all = append(all, fmt.Sprintf("%s: lag %d, lost %d", sub.Kind, sub.Lag, sub.Lost))
		}
	}
	return all
}
