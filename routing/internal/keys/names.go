package keys

import (
	"strconv"

	"github.com/catga/catga-go/internal/wire"
)

// The partitions of keys and the lanes of a kind have the same structure in two different streams.

// partitionName returns the part of a partition's subjects that follows their family.
func (k *Keys) partitionName(partition int) string {
	if k.kind != "" {
		return k.kind
	}
	return strconv.Itoa(partition)
}

// partitionSubject returns the subject of a partition in one of two families, depending on what k serves.
func (k *Keys) partitionSubject(ofKeys, ofLanes wire.Family, partition int) string {
	if k.kind != "" {
		return k.names.Subject(ofLanes, k.kind)
	}
	return k.names.PartitionSubject(ofKeys, partition)
}

func (k *Keys) messageSubject(partition int) string {
	return k.partitionSubject(wire.Keyed, wire.LaneQueue, partition)
}

func (k *Keys) feedSubject(partition int) string {
	return k.partitionSubject(wire.KeyedFeed, wire.LaneFeed, partition)
}

func (k *Keys) checkpointSubject(partition int) string {
	return k.partitionSubject(wire.Checkpoint, wire.LaneState, partition)
}

func (d *dispatcher) localRunsSubject() string {
	if d.kind != "" {
		return d.names.LaneRecordSubject(d.kind, wire.LaneLocalRuns)
	}
	return d.names.LocalCheckpointSubject(d.partition)
}

// callKind returns the name under which the workers of k answer RunKind or StatusKind.
func (k *Keys) callKind(call string) string {
	if k.kind != "" {
		return call + "." + k.kind
	}
	return call
}
