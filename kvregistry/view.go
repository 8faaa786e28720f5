package kvregistry

import (
	"cmp"
	"slices"

	"github.com/catga/catga-go/kvregistry/internal/wire"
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

func newView(members []wire.Member, revision uint64, stale bool) View {
	v := View{Revision: revision, Stale: stale, Members: make([]Member, 0, len(members))}
	for i := range members {
		if m := &members[i]; m.Ended() {
			v.Offline = append(v.Offline, newMember(&m.Record, m.Revision))
		} else {
			v.Members = append(v.Members, newMember(&m.Record, m.Revision))
		}
	}
	return v
}

// Member returns the member with the given ID, whether online or offline, and reports whether it exists.
func (v View) Member(id string) (Member, bool) {
	if m, ok := findMember(v.Members, id); ok {
		return m, true
	}
	return findMember(v.Offline, id)
}

func findMember(members []Member, id string) (Member, bool) {
	i, ok := slices.BinarySearchFunc(members, id, func(m Member, id string) int { return cmp.Compare(m.ID, id) })
	if !ok {
		return Member{}, false
	}
	return members[i], true
}
