package jobs

import (
	"context"
	"errors"
	"fmt"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

// childRef names a child as its parent lists it. The job that now has the ID may belong to another parent.
type childRef struct {
	id                  string
	parent, incarnation string
}

// walkDescendants calls visit for some children of a job and for their descendants, breadth first and several at a time.
// visit returns the child's record, or ErrNotFound to skip it.
func (s *store) walkDescendants(
	ctx context.Context, root *record, children []jobrecord.Checkpoint, visit func(childRef) (record, error),
) error {
	seen := map[childRef]bool{} // Reused IDs can form a cycle.
	for level := listChildRefs(root, children); len(level) > 0; {
		found := make([][]childRef, len(level))
		err := forEachIndex(len(level), func(i int) error {
			j, err := visit(level[i])
			if errors.Is(err, ErrNotFound) {
				return nil
			}
			if err != nil {
				return fmt.Errorf("child %.200s: %w", level[i].id, err)
			}
			all, err := s.readCheckpoints(ctx, &j)
			found[i] = listChildRefs(&j, all.Children)
			return err
		})
		if err != nil {
			return err
		}
		level = nil
		for _, refs := range found {
			for _, c := range refs {
				if !seen[c] {
					seen[c] = true
					level = append(level, c)
				}
			}
		}
	}
	return nil
}

func listChildRefs(parent *record, children []jobrecord.Checkpoint) []childRef {
	refs := make([]childRef, len(children))
	for i, c := range children {
		refs[i] = childRef{id: c.Name, parent: parent.ID, incarnation: parent.Notes.Incarnation}
	}
	return refs
}

// readChild returns the record of a child, or ErrNotFound if it is gone.
func (s *store) readChild(ctx context.Context, c childRef) (record, error) {
	j, err := s.records.Read(ctx, c.id)
	if err == nil && (!j.IsJob() || !j.IsChildOf(c.parent, c.incarnation)) {
		err = ErrNotFound
	}
	return j, err
}
