package sqltx

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"
)

// This file decides which cluster may use an outbox. It has no clock and does no I/O.
//
// Two clusters on one outbox share nothing but the database, so each relay keeps a claim there, and renews it with a
// heartbeat. A cluster yields to a claim that is senior to its own, but only after it has seen that claim being renewed.
// The claim of a cluster that was restored or replaced therefore refuses nobody. A claim keeps its rank while its cluster is
// briefly down, so that a newcomer cannot lock that cluster out.
//
// A claim is stored in the inbox, because that needs neither a migration nor another privilege. It consists of a few
// rows, whose IDs have the owner, a position and a payload. Position 0 is the heartbeat, and the others describe the relay.

const (
	claimInterval = 2500 * time.Millisecond // The next poll of the outbox, at most a second later, renews the claim.
	// claimTimeout is how long a claim can go without its first observed renewal.
	claimTimeout = 5 * time.Second
	// rivalTimeout applies after that. It outlasts a failover of the rival, during which its rows must stay.
	rivalTimeout = 15 * time.Second
	// claimRetention is how long a claim that is no longer renewed keeps its rank.
	claimRetention = time.Hour

	claimOwnerBytes   = 6
	claimPayloadBytes = 9
	claimRankBytes    = 3
)

// errUndecided means that a senior claim is recent, but has not been seen to be renewed.
var errUndecided = errors.New("another cluster has relayed catga_outbox a moment ago, and may still be running")

// claimOwner identifies the relays that succeed each other: those of one cluster with one name for the database.
type claimOwner struct {
	cluster [4]byte
	name    [2]byte
}

// newClaimOwner takes the creation time of the cluster's registry, because clusters on different servers can have one name.
func newClaimOwner(cluster string, created time.Time, name string) claimOwner {
	ofCluster := sha256.Sum256(fmt.Append(nil, cluster, " ", created.UnixNano()))
	ofName := sha256.Sum256([]byte(name))
	return claimOwner{[4]byte(ofCluster[:]), [2]byte(ofName[:])}
}

func (o claimOwner) prefix() []byte { return slices.Concat(o.cluster[:], o.name[:]) }

// claim is what the inbox says about one owner.
type claim struct {
	owner     claimOwner
	rank      uint32    // the lowest is the most senior
	heartbeat time.Time // by the clock of its relay, to the millisecond
	relay     string    // describes the node for an error message
}

func (c claim) isSeniorTo(other claim) bool {
	return cmp.Or(cmp.Compare(c.rank, other.rank), bytes.Compare(c.owner.prefix(), other.owner.prefix())) < 0
}

// encode returns the IDs of the claim's rows.
func (c claim) encode() (ids [][]byte) {
	rank := binary.BigEndian.AppendUint32(nil, c.rank)[4-claimRankBytes:]
	millis := binary.BigEndian.AppendUint64(nil, uint64(c.heartbeat.UnixMilli()))[8-claimPayloadBytes+claimRankBytes:]
	for payload := range slices.Chunk(slices.Concat(rank, millis, []byte(c.relay)), claimPayloadBytes) {
		padding := make([]byte, claimPayloadBytes-len(payload))
		ids = append(ids, slices.Concat(c.owner.prefix(), []byte{byte(len(ids))}, payload, padding))
	}
	return ids
}

// decodeClaims returns the claims that have the given rows. If overlapping terms have left two heartbeats, the later one counts.
func decodeClaims(ids [][]byte) map[claimOwner]claim {
	claims := map[claimOwner]claim{}
	for _, id := range slices.SortedFunc(slices.Values(ids), bytes.Compare) {
		if len(id) != claimOwnerBytes+1+claimPayloadBytes {
			continue
		}
		owner, position, payload := ownerOfRow(id), id[claimOwnerBytes], id[claimOwnerBytes+1:]

		c := claims[owner]
		c.owner = owner
		if position == 0 {
			c.rank = uint32(decodeNumber(payload[:claimRankBytes]))
			c.heartbeat = time.UnixMilli(decodeNumber(payload[claimRankBytes:]))
		} else {
			c.relay += string(bytes.TrimRight(payload, "\x00"))
		}
		claims[owner] = c
	}
	return claims
}

func ownerOfRow(id []byte) (o claimOwner) {
	n := copy(o.cluster[:], id)
	copy(o.name[:], id[n:])
	return o
}

func decodeNumber(bigEndian []byte) (n int64) {
	for _, b := range bigEndian {
		n = n<<8 | int64(b)
	}
	return n
}

// observedClaim is a claim with what successive readings have shown about it.
type observedClaim struct {
	claim
	lastSign   time.Time // of life, by the local clock
	hasRenewed bool
}

// claimHistory has the claims of the last reading. A reading replaces it, so it can be shared.
type claimHistory map[claimOwner]observedClaim

// withReading returns the history after a reading of the inbox.
func (h claimHistory) withReading(claims map[claimOwner]claim, now time.Time) claimHistory {
	next := claimHistory{}
	for owner, c := range claims {
		o, isKnown := h[owner]
		switch {
		case !isKnown:
			o.lastSign = earlierOf(c.heartbeat, now)
		case c.heartbeat.After(o.heartbeat):
			o.lastSign = now
			o.hasRenewed = true
		case c.heartbeat.Before(o.heartbeat) && !o.hasRenewed: // The relay has backdated it to resign.
			o.lastSign = earlierOf(c.heartbeat, o.lastSign)
		}
		o.claim = c
		next[owner] = o
	}
	return next
}

// judge returns an error, which may be errUndecided, unless the outbox is free for those whom isOwn accepts.
func (h claimHistory) judge(isOwn func(claimOwner) bool, now time.Time) (verdict error) {
	for _, o := range h {
		if isOwn(o.owner) || h.hasSenior(isOwn, o.claim) {
			continue
		}

		silence := now.Sub(o.lastSign)
		if o.hasRenewed && silence < rivalTimeout {
			return fmt.Errorf("another cluster relays the same catga_outbox, and would take this cluster's messages: "+
				"give each cluster and each parallel test its own database or schema, and pass sqltx.New one name per database; "+
				"the other relay is %s", cmp.Or(o.relay, "restarting"))
		}
		if silence < claimTimeout {
			verdict = errUndecided
		}
	}
	return verdict
}

// hasSenior reports whether an own claim is senior to other.
func (h claimHistory) hasSenior(isOwn func(claimOwner) bool, other claim) bool {
	for _, o := range h {
		if isOwn(o.owner) && o.isSeniorTo(other) {
			return true
		}
	}
	return false
}

// rankOf returns the rank of an owner's claim. A new claim is junior to all others.
func (h claimHistory) rankOf(owner claimOwner) (rank uint32) {
	if o, exists := h[owner]; exists {
		return o.rank
	}
	for _, o := range h {
		rank = max(rank, o.rank+1)
	}
	return rank
}

// planRenewal returns the rows to delete and to insert, so that own replaces its owner's claim and abandoned claims are gone.
func planRenewal(stored [][]byte, own claim) (remove, insert [][]byte) {
	claims := decodeClaims(stored)
	insert = own.encode()
	for _, id := range stored {
		owner := ownerOfRow(id)
		if i := slices.IndexFunc(insert, func(wanted []byte) bool { return bytes.Equal(wanted, id) }); i >= 0 {
			insert = slices.Delete(insert, i, i+1)
		} else if owner == own.owner || own.heartbeat.Sub(claims[owner].heartbeat) > claimRetention {
			remove = append(remove, id)
		}
	}
	return remove, insert
}

func earlierOf(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
