package dashboard

import "slices"

// expiryFindings reports the state stores that use TTLs while a member of an earlier release is running.
func expiryFindings(s *State) (out []Finding) {
	ignored := s.evidence.storage().ignoredTTLs
	for _, store := range ignored.stores {
		members := joinWithAnd(truncateList(slices.Clone(ignored.members), maxNamedNodes, "other node"))
		out = append(out, Finding{
			Level: "warn", Code: codeTTLIgnored, Title: "Old nodes ignore the TTLs of the state store " + store, Subject: store,
			Detail: "An earlier release of Catga runs on " + members + ". If it uses this store, it can read expired values, " +
				"and its updates make values permanent.",
			fix: "# Upgrade or stop these nodes, and then look for values that have lost their expiry.\ncatga state ls " + store,
		})
	}
	return out
}
