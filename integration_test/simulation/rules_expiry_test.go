package simulation

import (
	"slices"

	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var expiryRules = []rule{
	{
		"expired-value-returned", stateSource,
		"An expired value is never returned, and does not come back.",
		(*checker).checkExpiredValues,
	},
	{
		"expires-early", stateSource,
		"A value never expires early, and a renewal that has returned nil is never lost.",
		(*checker).checkEarlyExpiry,
	},
	{
		"expiry-unreported", stateSource,
		"Watchers report an expiry within about a second.",
		(*checker).checkReportedExpiry,
	},
}

// findReadsAfter returns the successful reads of a session that began after one of its renewals had returned.
func (k *checker) findReadsAfter(renewal *call) []*call {
	return k.findAccepted(is(program.Renew, program.GetSession, program.Scan), func(c *call) bool {
		coversSession := c.Name == renewal.Name || c.Name == ""
		return coversSession && renewal.end.before(c.begin)
	})
}

func hasRenewal(values bankValues, renewal *call) bool {
	return slices.Contains(values[renewal.Name], renewal.ID)
}

func (k *checker) checkExpiredValues() {
	for _, renewal := range k.findAccepted(is(program.Renew)) {
		reads := k.findReadsAfter(renewal)
		for _, c := range reads {
			isReturned := hasRenewal(c.values, renewal)
			if c.begin.at > renewal.end.at+renewal.For+rounding && k.finds(isReturned) {
				k.fail("%s was stored by %v for %v, but %s sees it at %v", renewal.ID, renewal.end, renewal.For, c.ID, c.begin)
			}

			foundItGone := func(earlier *call) bool { return earlier.end.before(c.begin) && !hasRenewal(earlier.values, renewal) }
			if isReturned && slices.ContainsFunc(reads, foundItGone) {
				k.failAs("-again", "%s was gone, but %s sees it at %v", renewal.ID, c.ID, c.begin)
			}
		}
	}
}

func (k *checker) checkEarlyExpiry() {
	renewals := k.findCalls(is(program.Renew))
	for _, renewal := range k.findAccepted(is(program.Renew)) {
		for _, c := range k.findReadsAfter(renewal) {
			mayHaveExpired := func(other *call) bool {
				mayBeLatest := other != c && other.Name == renewal.Name && !other.end.before(renewal.begin)
				return mayBeLatest && other.begin.at+other.For <= c.end.at+rounding
			}
			if !slices.ContainsFunc(renewals, mayHaveExpired) && k.finds(c.values[renewal.Name] == nil) {
				k.fail("%s was stored after %v for %v, but %s finds nothing at %v", renewal.ID, renewal.begin, renewal.For, c.ID, c.end)
			}
		}
	}
}

func (k *checker) checkReportedExpiry() {
	for _, renewal := range k.findAccepted(is(program.Renew)) {
		due := renewal.end.at + renewal.For + 2*second + k.grace()
		for _, p := range k.lives {
			at := due
			if k.isDisrupted(onNodes(p.id), renewal.begin.at, due) {
				at = max(due+stall, k.coreRead-1)
			}
			if p.isUp(renewal.end.at, at) && k.finds(hasRenewal(k.findBankCopy(p, at), renewal)) {
				k.fail("%s was stored by %v for %v, but the copy of %s has it at %v", renewal.ID, renewal.end, renewal.For, p.id, at)
			}
		}
	}
}
