package provision

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// checkConfig returns ErrDiffers if an existing stream has settings that would break a guarantee. The error lists all of
// them, and the command that fixes them.
func checkConfig(have, want jetstream.StreamConfig) error {
	if err := checkOwner(have, want); err != nil {
		return err
	}

	// Catga protects events with either policy, and an operator chooses when to switch: see Upgrade.
	if _, layout, _ := wire.ParseStream(want.Name); layout.Stream == wire.Events {
		have.Discard = jetstream.DiscardOld
		want.Discard = jetstream.DiscardOld
	}

	var wrong, flags []string
	recreate := false
	check := func(ok bool, setting string, have, want any, flag string) {
		if ok {
			return
		}
		wrong = append(wrong, fmt.Sprintf("%s is %v and must be %v", setting, have, want))
		flags = append(flags, flag)
		recreate = recreate || flag == ""
	}
	allowed := func(have, want bool, setting, flag string) {
		check(have || !want, setting, "off", "on", flag)
	}

	subjects := slices.Compact(slices.Sorted(slices.Values(slices.Concat(have.Subjects, want.Subjects))))
	check(len(subjects) == len(have.Subjects), "subjects", have.Subjects, subjects, "--subjects='"+strings.Join(subjects, ",")+"'")
	check(have.Retention == want.Retention, "retention", have.Retention, want.Retention, "")
	check(have.Discard == want.Discard, "discard", have.Discard, want.Discard, "--discard="+strings.ToLower(strings.TrimPrefix(want.Discard.String(), "Discard")))
	// With a per-subject limit, a stream drops old messages even though it refuses new ones when it is full.
	limited := want.Discard == jetstream.DiscardNew && want.MaxMsgsPerSubject != 1 && have.MaxMsgsPerSubject > 0
	allowed(have.DiscardNewPerSubject, want.DiscardNewPerSubject || limited, "discard per subject", "--discard-per-subject")
	// The server honors message TTLs only if it keeps one message per subject.
	check(want.MaxMsgsPerSubject != 1 || have.MaxMsgsPerSubject == 1, "messages per subject", have.MaxMsgsPerSubject, 1, "--max-msgs-per-subject=1")
	check(have.MaxBytes > 0, "size", "unlimited", "limited", fmt.Sprintf("--max-bytes=%d", defaultBytes))
	check(describeRepublish(have) == describeRepublish(want), "republish", describeRepublish(have), describeRepublish(want), republishFlags(want))
	allowed(have.AllowMsgSchedules, want.AllowMsgSchedules, "message schedules", "--allow-schedules")
	// Schedules work without TTLs, and package msgstore enables them when a schedule needs one.
	allowed(have.AllowMsgTTL, want.AllowMsgTTL && !want.AllowMsgSchedules, "message TTL", "--allow-msg-ttl")
	check(have.SubjectDeleteMarkerTTL >= want.SubjectDeleteMarkerTTL, "TTL of delete markers", have.SubjectDeleteMarkerTTL, want.SubjectDeleteMarkerTTL, "--subject-del-markers-ttl="+want.SubjectDeleteMarkerTTL.String())
	allowed(have.AllowDirect, want.AllowDirect, "direct get", "--allow-direct")
	allowed(have.AllowRollup, want.AllowRollup, "rollup", "--allow-rollup")
	allowed(!have.NoAck, true, "acks for publishers", "--ack")
	check(!have.Sealed, "sealed", true, false, "")
	check(!have.DenyDelete, "deletes", "denied", "allowed", "")
	check(!have.DenyPurge, "purge", "denied", "allowed", "") // Otherwise handled messages are never removed.
	if len(wrong) == 0 {
		return nil
	}
	fix := fmt.Sprintf("nats stream edit %s %s --force", want.Name, strings.Join(flags, " "))
	if recreate {
		fix = fmt.Sprintf("nats stream rm %s --force (its messages are lost; the next node creates it again)", want.Name)
	}
	return fmt.Errorf("%w: %s: %s: fix it with: %s", natsio.ErrDiffers, want.Name, strings.Join(wrong, ", "), fix)
}

// checkOwner returns ErrDiffers if the name of a state store's bucket is taken by a store of another cluster. No command
// fixes that: editing the stream would take the data away from its owner.
func checkOwner(have, want jetstream.StreamConfig) error {
	if have.RePublish == nil || want.RePublish == nil {
		return nil
	}

	owner, theirs, isStore := wire.ParseStore(have.Name, have.RePublish.Destination)
	cluster, ours, wantsStore := wire.ParseStore(want.Name, want.RePublish.Destination)
	if !isStore || !wantsStore || owner == cluster {
		return nil
	}
	return fmt.Errorf("%w: %s holds the state store %s of the cluster %s: choose another name for the store %s of the cluster %s",
		natsio.ErrDiffers, have.Name, theirs, owner, ours, cluster)
}

func describeRepublish(c jetstream.StreamConfig) string {
	if c.RePublish == nil {
		return "off"
	}
	return fmt.Sprintf("%s -> %s", c.RePublish.Source, c.RePublish.Destination)
}

func republishFlags(c jetstream.StreamConfig) string {
	if c.RePublish == nil {
		return "--no-republish"
	}
	return fmt.Sprintf("--republish-source='%s' --republish-destination='%s'", c.RePublish.Source, c.RePublish.Destination)
}
