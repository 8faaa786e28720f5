package state

import (
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
)

// This file has no clock and does no I/O.

// needs is what a write requires of its bucket. The zero value suits every bucket.
type needs struct {
	batch    bool             // The write involves several keys, or has messages.
	ttl      time.Duration    // its longest TTL, or 0
	messages []cluster.Packed // those of Send
}

// areEnabled reports whether a stream has the optional settings that the write uses.
func (n needs) areEnabled(c jetstream.StreamConfig) bool {
	lacksBatches := n.batch && !c.AllowAtomicPublish
	lacksTTLs := n.ttl > 0 && !c.AllowMsgTTL
	return !lacksBatches && !lacksTTLs
}

// chooseUpgradeCommand returns the command with which an operator enables the settings that a stream lacks.
func (n needs) chooseUpgradeCommand(c jetstream.StreamConfig) string {
	var commands []string
	if !c.AllowAtomicPublish {
		commands = append(commands, "catga streams upgrade")
	}
	if n.ttl > 0 && !c.AllowMsgTTL {
		commands = append(commands, "nats stream edit "+c.Name+" --allow-msg-ttl")
	}
	return strings.Join(commands, " && ")
}

// checkSetup returns an error if NATS cannot keep the guarantees of the write in a stream. isStandalone means that its
// server is known not to be clustered.
func (n needs) checkSetup(info *jetstream.StreamInfo, isStandalone bool) error {
	c := info.Config
	switch {
	case n.batch && maySplitBatches(info) && !isStandalone:
		return fmt.Errorf("%w: with one replica in a NATS cluster, a crash can leave half a transaction: "+
			"fix it with: nats stream edit %s --replicas=3 (on a single server, remove its cluster name, "+
			"or allow this user $JS.API.STREAM.LIST)", cluster.ErrDiffers, c.Name)
	case n.ttl > 0 && c.SubjectDeleteMarkerTTL > 0:
		return fmt.Errorf("%w: the store has delete markers, which can erase the renewal of a value with a TTL: "+
			"fix it with: nats stream edit %s --subject-del-markers-ttl=0", cluster.ErrDiffers, c.Name)
	case c.MaxAge > 0 && n.ttl > c.MaxAge:
		return fmt.Errorf("%w: the TTL is %v, but the store removes every value after %v: "+
			"use a shorter TTL, or raise the limit with `catga streams set %s --max-age`", cluster.ErrDiffers, n.ttl, c.MaxAge, c.Name)
	case len(n.messages) > 0:
		return checkOutboxSetup(c)
	}
	return nil
}

// checkOutboxSetup returns an error if a stream could discard unsent messages, or would keep sent ones.
func checkOutboxSetup(c jetstream.StreamConfig) error {
	switch {
	case c.MaxAge > 0:
		return fmt.Errorf("%w: the store removes everything after %v, which would include the unsent messages of state.Send: "+
			"use state.TTL instead, and fix it with: nats stream edit %s --max-age=0", cluster.ErrDiffers, c.MaxAge, c.Name)
	case c.Discard == jetstream.DiscardOld && (c.MaxBytes > 0 || c.MaxMsgs > 0):
		return fmt.Errorf("%w: a full store would discard the unsent messages of state.Send: "+
			"fix it with: nats stream edit %s --discard=new", cluster.ErrDiffers, c.Name)
	case c.DenyDelete:
		return fmt.Errorf("%w: the stream %s denies deletes, which state.Send needs and NATS cannot allow again: "+
			"use a store that Catga has created", cluster.ErrDiffers, c.Name)
	}
	return nil
}

// maySplitBatches reports whether a kill of the server can leave a part of a batch. A standalone server completes the batch
// when it starts, and replicas have it in their Raft log, but a clustered server with the only copy does neither. The report
// of a standalone server with a cluster name looks like the latter: see checkStandalone.
func maySplitBatches(info *jetstream.StreamInfo) bool {
	if info.Config.Replicas > 1 || info.Config.Storage == jetstream.MemoryStorage || info.Cluster == nil {
		return false
	}

	isLoneLeafNode := info.Cluster.Name == info.Cluster.Leader // Such a server names a cluster after itself.
	return info.Cluster.Name != "" && !isLoneLeafNode
}
