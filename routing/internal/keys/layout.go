package keys

import (
	"iter"
	"strconv"
	"time"

	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/members"
)

// layout says where a set of partitions lives and who serves it. The partitions of keys and the lanes of a kind have the
// same structure in two different streams.
type layout interface {
	// partitionName returns the part of a partition's subjects that follows their family.
	partitionName(partition int) string
	messageSubject(partition int) string
	feedSubject(partition int) string
	checkpointSubject(partition int) string
	localRunsSubject(partition int) string
	// lockName returns the name of the lock that the dispatcher of a partition holds.
	lockName(partition int) string
	// callKind returns the name under which the workers answer RunKind, StatusKind or InspectKind.
	callKind(call string) string
	// candidates yields the members that may become a dispatcher.
	candidates(*members.View) iter.Seq[*members.Member]
	// hasWorker reports whether a member answers the calls of the dispatchers.
	hasWorker(*members.Member) bool
	// source returns the pool of handler slots in which the messages run.
	source() handler.Source
	// batchBudget returns how long the handlers of one assignment may take.
	batchBudget() time.Duration
	newScheduler(*dispatcher) scheduler
}

// keyLayout is the layout of keyed messages.
type keyLayout struct{ cluster wire.Cluster }

func (l keyLayout) partitionName(p int) string  { return strconv.Itoa(p) }
func (l keyLayout) messageSubject(p int) string { return l.cluster.PartitionSubject(wire.Keyed, p) }
func (l keyLayout) feedSubject(p int) string    { return l.cluster.PartitionSubject(wire.KeyedFeed, p) }

func (l keyLayout) checkpointSubject(p int) string {
	return l.cluster.PartitionSubject(wire.Checkpoint, p)
}
func (l keyLayout) localRunsSubject(p int) string { return l.cluster.LocalCheckpointSubject(p) }
func (l keyLayout) lockName(p int) string         { return wire.PartitionLock(p) }
func (l keyLayout) callKind(call string) string   { return call }

func (l keyLayout) candidates(v *members.View) iter.Seq[*members.Member] { return v.Workers("") }
func (l keyLayout) hasWorker(m *members.Member) bool                     { return m.IsWorker() }
func (l keyLayout) source() handler.Source                               { return handler.Keyed }
func (l keyLayout) batchBudget() time.Duration                           { return batchTimeLimit }
func (l keyLayout) newScheduler(d *dispatcher) scheduler                 { return keyScheduler{d} }

// laneLayout is the layout of the lanes of one kind, which form partition 0.
type laneLayout struct {
	cluster wire.Cluster
	kind    string
}

func (l laneLayout) partitionName(int) string  { return l.kind }
func (l laneLayout) messageSubject(int) string { return l.cluster.Subject(wire.LaneQueue, l.kind) }

func (l laneLayout) feedSubject(int) string { return l.cluster.Subject(wire.LaneFeed, l.kind) }

func (l laneLayout) checkpointSubject(int) string { return l.cluster.Subject(wire.LaneState, l.kind) }

func (l laneLayout) localRunsSubject(int) string {
	return l.cluster.LaneRecordSubject(l.kind, wire.LaneLocalRuns)
}
func (l laneLayout) lockName(int) string         { return wire.LanesLock(l.kind) }
func (l laneLayout) callKind(call string) string { return call + "." + l.kind }

func (l laneLayout) candidates(v *members.View) iter.Seq[*members.Member] {
	return v.LaneWorkers(l.kind)
}

func (l laneLayout) hasWorker(m *members.Member) bool     { return m.IsWorker() && m.Lanes[l.kind] > 0 }
func (l laneLayout) batchBudget() time.Duration           { return laneBatchTime }
func (l laneLayout) newScheduler(d *dispatcher) scheduler { return laneScheduler{d} }

// source returns the slots of the work queue, which only moves the messages of a kind with lanes.
func (l laneLayout) source() handler.Source { return handler.Work }
