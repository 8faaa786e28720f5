package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/jobstore"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/outcome"
)

// Relative is a job in the tree that [Family] returns. Its Job is shortened like those of a [Page].
type Relative struct {
	Job
	// Depth is 0 for the job that Family was called for, 1 for its children, -1 for its parent, and so on.
	Depth int `json:"depth"`
	// Children is the number of jobs that this one has started. It is 0 for an ancestor, and for a descendant whose
	// children were beyond the limits of Family.
	Children int `json:"children,omitempty"`
	// ChildStates counts them by state, without those that have expired or were not read.
	ChildStates map[State]int `json:"child_states,omitempty"`
	// Omitted is the number of children that the tree does not list.
	Omitted int `json:"omitted,omitempty"`
}

const (
	maxAncestors                      = 10
	maxListedChildren, maxDescendants = 20, 200
	maxChildReads, maxFamilyReads     = 1000, 2000
)

// Family returns the ancestors of a job, the job itself and its descendants, in the order of an outline: each job is
// followed by its own descendants. The error wraps [ErrNotFound] if no job has this ID.
//
// The cost is bounded for any tree. Family lists 10 ancestors, 200 descendants and 20 children of one job, of which the
// failed and unfinished ones come first. To choose them, it reads 1,000 children of one job and about 2,000 in all. It
// begins with those that the parent has not seen succeed.
func Family(ctx context.Context, n *cluster.Node, id string) ([]Relative, error) {
	family, err := storeOf(n).readFamily(ctx, id)
	return family, opError("family", err)
}

// branch is a job with the children that the tree lists.
type branch struct {
	Relative
	ref             childRef
	mayHaveChildren bool
	listed          []*branch
}

func (s *store) readFamily(ctx context.Context, id string) ([]Relative, error) {
	j, err := s.findJob(ctx, id)
	if err != nil {
		return nil, err
	}
	ancestors, err := s.readAncestors(ctx, j)
	if err != nil {
		return nil, err
	}
	root := s.newBranch(j, 0)
	w := familyWalk{store: s, reads: maxFamilyReads, capacity: maxDescendants}
	if err := w.addChildren(ctx, root, &j); err != nil {
		return nil, err
	}
	// The walk is breadth first, so the limits cut off the most distant descendants.
	for queue := slices.Clone(root.listed); len(queue) > 0 && w.reads > 0; queue = queue[1:] {
		b := queue[0]
		if !b.mayHaveChildren {
			continue
		}
		child, err := s.readChild(ctx, b.ref) // Keeping the records of all children would take too much memory.
		if err == nil {
			err = w.addChildren(ctx, b, &child)
		}
		if outcome.Ignore(err, ErrNotFound) != nil {
			return nil, err
		}
		queue = append(queue, b.listed...)
	}
	return root.appendOutline(ancestors), nil
}

// readAncestors returns the ancestors of a job that still exist, the most distant one first.
func (s *store) readAncestors(ctx context.Context, j record) (ancestors []Relative, err error) {
	for j.Notes.Parent != "" && len(ancestors) < maxAncestors {
		parent, err := s.records.Read(ctx, j.Notes.Parent)
		if err != nil {
			return nil, err
		}
		if !parent.IsJob() || !j.IsChildOf(parent.ID, parent.Identity()) {
			break
		}
		ancestors = append(ancestors, s.newBranch(parent, -len(ancestors)-1).Relative)
		j = parent
	}
	slices.Reverse(ancestors)
	return ancestors, nil
}

func (s *store) newBranch(j record, depth int) *branch {
	b := &branch{mayHaveChildren: len(j.Children) > 0 || j.Notes.Paged}
	trimForList(&j)
	b.Relative = Relative{Job: s.describe(&j), Depth: depth}
	return b
}

func (b *branch) appendOutline(outline []Relative) []Relative {
	outline = append(outline, b.Relative)
	for _, child := range b.listed {
		outline = child.appendOutline(outline)
	}
	return outline
}

// familyWalk holds what remains of the limits of one call of Family.
type familyWalk struct {
	*store
	reads, capacity int
}

// addChildren reads the children of b, whose record is parent, and lists the most interesting ones.
func (w *familyWalk) addChildren(ctx context.Context, b *branch, parent *record) error {
	all, err := w.records.ReadCheckpoints(ctx, parent)
	if err != nil {
		return err
	}
	refs := orderChildren(parent, all)
	b.Children = len(refs)
	refs = refs[:min(len(refs), maxChildReads, w.reads)]
	w.reads -= 1 + parent.Notes.Pages + len(refs)
	found := make([]*branch, len(refs))
	err = flight.ForEach(jobstore.RequestsPerJob, len(refs), func(i int) error {
		j, err := w.readChild(ctx, refs[i])
		if errors.Is(err, ErrNotFound) {
			return nil
		}
		found[i] = w.newBranch(j, b.Depth+1)
		found[i].ref = refs[i]
		return err
	})
	if err != nil {
		return err
	}
	found = slices.DeleteFunc(found, func(child *branch) bool { return child == nil })
	b.ChildStates = map[State]int{}
	for _, child := range found {
		b.ChildStates[child.State]++
	}
	slices.SortStableFunc(found, func(x, y *branch) int { return cmp.Compare(rankState(x.State), rankState(y.State)) })
	b.listed = found[:min(len(found), maxListedChildren, w.capacity)]
	b.Omitted = b.Children - len(b.listed)
	w.capacity -= len(b.listed)
	return nil
}

// rankState is lower for the states that are more likely to need an operator.
func rankState(s State) int {
	return slices.Index([]State{Failed, Running, Waiting, Canceled, Done}, s)
}

// orderChildren returns each child once, ranked by what the parent knows about it and then in the order of their starts.
func orderChildren(parent *record, all jobrecord.Checkpoints) (children []childRef) {
	ranks := map[string]int{}
	for _, ref := range listChildRefs(parent, all.Children) {
		if _, seen := ranks[ref.id]; seen {
			continue
		}
		known := jobOutcome{State: jobrecord.Waiting}
		_ = json.Unmarshal(all.Steps[outcomeKey(ref.id)], &known) // A child without an outcome counts as waiting.
		if parent.IsSuspended() && parent.Notes.Wait.Name == ref.id {
			known.State = jobrecord.Running
		}
		ranks[ref.id] = rankState(State(known.State))
		children = append(children, ref)
	}
	slices.SortStableFunc(children, func(a, b childRef) int { return cmp.Compare(ranks[a.id], ranks[b.id]) })
	return children
}
