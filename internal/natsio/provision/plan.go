package provision

import "slices"

// This file decides the sizes of new streams. It has no clock and does no I/O.
//
// NATS reserves the whole size limit of a stream, and a cluster creates many of its streams on first use. The plan
// therefore divides the cluster's budget among all of its streams, whether they exist or not, as if each had its default
// size. That makes the result independent of the order of first use and of the sizes that the user has chosen. Only if
// the plan no longer fits into the free storage do the remaining streams share what is left.

const (
	// plannedStores is how many state stores the plan expects.
	plannedStores = 3
	// spareShares is how many shares of scarce storage the streams of the layout leave for state stores and for the
	// user's own streams. Each of those leaves as many again, so there is always space for one more.
	spareShares = plannedStores + 1
	// leastFraction is the inverse of the part of its wanted size that a stream must be able to get before the streams of
	// a higher rank get all of theirs.
	leastFraction = 8
	// neighborBytes is the most that a cluster leaves free because other clusters use its account.
	neighborBytes = 512 << 20
)

// rank orders streams by how likely a cluster is to need them.
type rank int

const (
	rankRequired rank = iota // Every cluster has it.
	rankFeature              // A feature creates it on first use.
	rankExtra                // A state store, or one of the user's own streams.
)

// stage says when a stream is created.
type stage int

const (
	stageExists stage = iota
	stageNow
	stageLater
)

// claim is the demand of one stream for storage.
type claim struct {
	name  string // It is empty for a state store that the plan merely expects.
	rank  rank
	stage stage

	want        int64 // The size that it gets if storage is ample.
	isRequested bool  // The user has asked for want, which yields only if the streams of this call do not fit.
	chosen      int64 // The size from Config.Streams, which never yields, or 0.
}

// supply is the storage under one limit.
type supply struct {
	free int64
	// budget is what the cluster divides: what was free before it created its first stream.
	budget int64
	// isServer means that the limit is that of the servers, and not that of the account.
	isServer bool
}

// newSupply returns the supply of a cluster whose streams have reserved some storage. recorded is the budget of an earlier
// plan, or 0. It is more reliable than the sum of free and reserved, which counts a new stream twice until the servers
// have reported it to their leader.
func newSupply(free, reserved, recorded int64, hasNeighbors bool) supply {
	if hasNeighbors {
		free -= min(free/2, neighborBytes)
	}

	if recorded > 0 {
		return supply{free: free, budget: max(recorded, free)} // The limit may have been raised since.
	}
	return supply{free: free, budget: free + reserved}
}

// planSizes returns the sizes of the streams that are created now, by name. claims lists the layout in the order of
// creation, and then the extra streams. Without a supply, storage is ample.
func planSizes(claims []claim, supplies ...supply) map[string]int64 {
	sizes := map[string]int64{}
	for _, c := range claims {
		if c.stage == stageNow {
			sizes[c.name] = c.want
		}
	}

	for _, s := range supplies {
		fitted := fitFreeStorage(claims, divideBudget(claims, s), s)
		for i, c := range claims {
			if c.stage == stageNow {
				sizes[c.name] = min(sizes[c.name], max(fitted[i], minStreamBytes))
			}
		}
	}

	for _, c := range claims {
		if c.stage == stageNow && c.chosen > 0 {
			sizes[c.name] = c.chosen
		}
	}
	return sizes
}

// divideBudget returns the planned size of each claim. A stream gets at most an equal share of what the streams before it
// have left.
func divideBudget(claims []claim, s supply) []int64 {
	sizes := make([]int64, len(claims))
	left := s.budget
	firstShared := rankRequired
	if s.isServer {
		firstShared = findFirstSharedRank(claims, s.budget)
	}

	shares := int64(spareShares)
	for i, c := range claims {
		switch {
		case c.rank < firstShared:
			sizes[i] = c.want
			left -= c.want
		case c.rank < rankExtra:
			shares++
		}
	}

	// An extra stream has a claim to a share of all that the layout has not taken yet.
	pool, poolShares := left, int64(1+spareShares)
	for i, c := range claims {
		if c.rank < firstShared || c.rank == rankExtra {
			continue
		}
		sizes[i] = min(c.want, left/shares)
		left -= sizes[i]
		shares--
		if c.stage == stageExists {
			pool -= sizes[i]
		} else {
			poolShares++
		}
	}

	// The extra streams of one call get equal shares.
	pending := countNewExtras(claims)
	expected := plannedStores + max(pending-1, 0)
	for i, c := range claims {
		if c.rank != rankExtra || c.rank < firstShared {
			continue
		}
		if c.stage == stageNow {
			pending--
		}

		switch {
		case firstShared == rankExtra && expected > 0:
			sizes[i] = sizeExpectedStore(c.want, pool, expected)
			expected--
		case c.stage == stageNow:
			sizes[i] = min(c.want, pool/(poolShares+pending))
		default:
			sizes[i] = min(c.want, pool/poolShares)
		}
		pool -= sizes[i]
	}
	return sizes
}

// countNewExtras returns how many extra streams are created now.
func countNewExtras(claims []claim) (n int64) {
	for _, c := range claims {
		if c.rank == rankExtra && c.stage == stageNow {
			n++
		}
	}
	return n
}

// sizeExpectedStore returns the size of a state store on a server that has space for the whole layout, with pool bytes to
// spare. expected counts this store and the later ones of the plan. Most clusters have few stores, so the first ones get
// their wanted size if enough remains for the others.
func sizeExpectedStore(want, pool, expected int64) int64 {
	if pool-want >= spareShares*want/leastFraction {
		return want
	}
	return min(want, pool/(expected+1))
}

// findFirstSharedRank returns the first rank whose streams cannot all get their wanted sizes. Many servers have a little
// less storage than all features need, and their work queues should not shrink for features that may never be used.
func findFirstSharedRank(claims []claim, budget int64) rank {
	var wants [rankExtra + 1]int64
	var largestExtra int64
	for _, c := range claims {
		if c.rank == rankExtra {
			largestExtra = max(largestExtra, c.want)
		} else {
			wants[c.rank] += c.want
		}
	}

	required, features := wants[rankRequired], wants[rankFeature]
	spare := spareShares * largestExtra
	switch {
	case required+features+plannedStores*largestExtra <= budget:
		return rankExtra + 1
	case required+features+(largestExtra+spare)/leastFraction <= budget:
		return rankExtra
	case required+(features+spare)/leastFraction <= budget:
		return rankFeature
	}
	return rankRequired
}

// fitFreeStorage returns the planned sizes, or lower ones if the streams that do not exist yet would exceed the free
// storage. That happens after others have taken from it, or if the user has chosen large sizes.
func fitFreeStorage(claims []claim, planned []int64, s supply) []int64 {
	sizes := slices.Clone(planned)
	grantsRequests := canGrantRequests(claims, s)
	free, shares := s.free, int64(spareShares)
	var flexible []int
	var needed int64
	for i, c := range claims {
		switch {
		case c.stage == stageExists:
		case c.chosen > free && c.stage == stageLater: // It can never be created, so the others need not yield.
		case c.chosen > 0:
			free -= c.chosen
		case c.stage == stageNow && c.isRequested && grantsRequests:
			sizes[i] = c.want
			free -= c.want
		default:
			flexible = append(flexible, i)
			needed += sizes[i]
			if c.name != "" { // The spare shares cover the expected stores.
				shares++
			}
		}
	}
	if needed <= free {
		return sizes
	}

	for _, i := range flexible {
		sizes[i] = min(sizes[i], free/shares)
	}
	return sizes
}

// canGrantRequests reports whether the sizes that the user has asked for fit. They take precedence over streams that the
// cluster may never need. An account must have space for one more such stream.
func canGrantRequests(claims []claim, s supply) bool {
	var needed, largest int64
	for _, c := range claims {
		switch {
		case c.stage != stageNow:
		case c.chosen > 0:
			needed += c.chosen
		case c.isRequested:
			needed += c.want
			largest = max(largest, c.want)
		default:
			needed += minStreamBytes
		}
	}

	if !s.isServer {
		needed += largest
	}
	return needed <= s.free
}

// sumClaims returns the free storage with which every stream gets its wanted or chosen size, whichever of them exist.
func sumClaims(claims []claim) (total int64) {
	for _, c := range claims {
		total += max(c.want, c.chosen)
	}
	return total
}
