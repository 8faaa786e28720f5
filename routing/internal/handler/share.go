package handler

import "cmp"

// The claims that compete for a Pool share its slots by weighted max-min fairness. Each gets the whole slots of its quota,
// however long its handlers run. The slots that remain after rounding down rotate by smooth weighted round-robin, so a
// claim whose quota is below one slot still gets its turns. This file has no clock and does no I/O.

// maxCredit bounds credit and debt, so that the past neither starves a claim nor gives it a long burst.
const maxCredit = 1.5

// awardSlot returns the waiting claim that gets the next of some free slots, and updates the credits.
func awardSlot(rivals []*claim, free int) *claim {
	slots, weights := float64(free), 0.0
	for _, c := range rivals {
		slots += float64(c.held)
		weights += float64(c.weight)
	}
	winner := rivals[0]
	for _, c := range rivals {
		c.credit += float64(c.weight) / weights
		if c.precedes(winner, slots, weights) {
			winner = c
		}
	}
	winner.credit--
	for _, c := range rivals {
		c.credit = min(max(c.credit, -maxCredit), maxCredit)
	}
	return winner
}

// precedes reports whether c gets a slot before another claim, given the slots and the weights of all rivals.
func (c *claim) precedes(other *claim, slots, weights float64) bool {
	return cmp.Or(
		cmp.Compare(c.rank(slots, weights), other.rank(slots, weights)),
		cmp.Compare(other.credit, c.credit),
		cmp.Compare(c.lastGrant, other.lastGrant),
	) < 0
}

// rank is below 1 if the claim lacks a whole slot of its quota, 1 if it lacks a fraction, and 2 if it has its quota.
func (c *claim) rank(slots, weights float64) float64 {
	switch held, quota := float64(c.held), slots*float64(c.weight)/weights; {
	case held+1 <= quota:
		return held / quota
	case held < quota:
		return 1
	}
	return 2
}
