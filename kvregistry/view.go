package kvregistry

import (
	"cmp"
	"sort"

	"github.com/catga/catga-go/kvregistry/internal/table"
)

// View is an immutable snapshot of the cluster's membership. Views with the same Revision have the same members on
// every node. The slices are shared between callers and must not be modified.
type View struct {
	// Revision increases with every change to a member's record.
	Revision uint64
	// Members lists the members that are Online or Leaving, sorted by ID.
	Members []Member
	// Offline lists the members that have left or were declared dead, sorted by ID. Each remains for the duration of
	// its Config.Forget.
	Offline []Member
	// Stale reports that this node cannot currently read the bucket, so the view may be out of date.
	Stale bool
}

// nextView returns the view of a table and the events that lead to it from old, the previous view of that table. self is
// the ID of this node. Only the members that have changed are converted and compared, and the rest are copied in bulk.
func nextView(self string, old View, t *table.Table) (View, []Event) {
	var before, after View // only the members that have changed
	for _, id := range t.TakeTouched() {
		if m, ok := old.Member(id); ok {
			before.add(m)
		}
		if m := t.Member(id); m.ID != "" {
			after.add(newMember(&m.Record, m.Revision))
		}
	}
	next := View{
		Revision: t.Last(),
		Members:  replaceMembers(old.Members, before.Members, after.Members),
		Offline:  replaceMembers(old.Offline, before.Offline, after.Offline),
	}
	if next.Members == nil {
		next.Members = []Member{} // JSON encodes it as an array.
	}
	return next, diffViews(self, before, after)
}

// add appends a member to the list for its state.
func (v *View) add(m Member) {
	if m.State == Offline {
		v.Offline = append(v.Offline, m)
	} else {
		v.Members = append(v.Members, m)
	}
}

// replaceMembers returns list without the removed members and with the added ones. All lists are sorted by ID, and none
// is modified.
func replaceMembers(list, removed, added []Member) []Member {
	size := len(list) - len(removed) + len(added)
	if size == 0 {
		return nil
	}
	if len(removed) == 0 && len(added) == 0 {
		return list
	}
	next := make([]Member, 0, size)
	copyUpTo := func(id string) {
		i, _ := searchMembers(list, id)
		next = append(next, list[:i]...)
		list = list[i:]
	}
	for len(removed) > 0 || len(added) > 0 {
		if len(added) == 0 || len(removed) > 0 && removed[0].ID <= added[0].ID {
			copyUpTo(removed[0].ID)
			list = list[min(1, len(list)):]
			removed = removed[1:]
		} else {
			copyUpTo(added[0].ID)
			next = append(next, added[0])
			added = added[1:]
		}
	}
	return append(next, list...)
}

// Member returns the member with the given ID, whether online or offline, and reports whether it exists.
func (v View) Member(id string) (Member, bool) {
	if m, ok := findMember(v.Members, id); ok {
		return m, true
	}
	return findMember(v.Offline, id)
}

// Handlers returns the [Online] members that handle kind, sorted by ID.
func (v View) Handlers(kind string) (all []Member) {
	for _, m := range v.Members {
		if m.State == Online && m.Handles(kind) {
			all = append(all, m)
		}
	}
	return all
}

func findMember(members []Member, id string) (Member, bool) {
	i, ok := searchMembers(members, id)
	if !ok {
		return Member{}, false
	}
	return members[i], true
}

// searchMembers is a binary search by ID. Unlike slices.BinarySearchFunc, it does not copy the members that it compares.
func searchMembers(members []Member, id string) (position int, found bool) {
	return sort.Find(len(members), func(i int) int { return cmp.Compare(id, members[i].ID) })
}
