package backup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file chooses the backup to restore. It has no clock and does no I/O.

// Choose returns the newest of at least one backup. It fails if that one is damaged, or if the backups have several lineages
// and none of them is named. A backup without streams is chosen only if there is no other.
func Choose(found []Summary) (Summary, error) {
	found = prefer(found, func(s Summary) bool { return !s.IsEmpty })
	if len(groupByLineage(found)) > 1 {
		found = prefer(found, func(s Summary) bool { return s.IsNamed })
	}
	if lineages := groupByLineage(found); len(lineages) > 1 {
		return Summary{}, lineagesError(lineages)
	}
	newest := findNewest(found)
	if newest.Damage != "" {
		return Summary{}, fmt.Errorf("%s%s: %s", newest.Damage, newest.describeServer(), newest.AdviseOnDamage())
	}
	return newest, nil
}

// Shortlist returns the backups of one path that can affect what Choose makes of them and those of other paths.
func Shortlist(found []Summary) (newest []Summary) {
	groups := map[Lineage][]Summary{}
	for _, s := range prefer(found, func(s Summary) bool { return !s.IsEmpty }) {
		groups[s.Lineage] = append(groups[s.Lineage], s)
	}
	for _, group := range groups {
		newest = append(newest, findNewest(group))
	}
	return newest
}

// AdviseOnDamage says what to do if the backup turns out to be damaged.
func (s Summary) AdviseOnDamage() string {
	if s.IsNamed {
		return "copy it again, or use another backup"
	}
	return "to restore an older backup, move this one away"
}

// prefer returns the backups that match, or all if none does.
func prefer(all []Summary, match func(Summary) bool) []Summary {
	if !slices.ContainsFunc(all, match) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(s Summary) bool { return !match(s) })
}

// findNewest gives every server the same result, also if several of them see one backup on a shared volume.
func findNewest(all []Summary) Summary {
	return slices.MinFunc(all, func(a, b Summary) int {
		return cmp.Or(b.Began.Compare(a.Began), cmp.Compare(a.Damage, b.Damage), cmp.Compare(a.Server, b.Server), cmp.Compare(a.Dir, b.Dir))
	})
}

func groupByLineage(all []Summary) map[Lineage][]Summary {
	groups := map[Lineage][]Summary{}
	for _, s := range all {
		if s.Lineage != "" {
			groups[s.Lineage] = append(groups[s.Lineage], s)
		}
	}
	return groups
}

func lineagesError(lineages map[Lineage][]Summary) error {
	var described []string
	for _, lineage := range slices.Sorted(maps.Keys(lineages)) {
		newest := findNewest(lineages[lineage])
		described = append(described, fmt.Sprintf("the newest backup of lineage %s is %s%s, from %s",
			lineage, newest.Dir, newest.describeServer(), newest.Began.UTC().Format(time.RFC3339)))
	}
	return fmt.Errorf("there are backups of %d lineages, probably because the service has once started on an empty disk: %s; "+
		"to choose, name one backup instead of the directory, or move the backups of the other lineages away",
		len(lineages), strings.Join(described, "; "))
}

func (s Summary) describeServer() string {
	if s.Server == "" {
		return ""
	}
	return " (on server " + s.Server + ")"
}
