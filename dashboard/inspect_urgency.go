package dashboard

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// This file reads what tells a routine backlog from an urgent one. It makes no request while the cluster is healthy.

// maxExaminedTicks is how many of the oldest messages stand for a whole backlog.
const maxExaminedTicks = 1000

// urgency holds the verdicts on the backlogs that are old or have no handler. Its maps are replaced and never modified.
type urgency struct {
	tickSources map[string][]string // by kind; see findTickSources
	shrinking   map[string]bool     // by kind; absent if the history cannot be read
}

// examineBacklogs reuses the known verdicts, and adds the missing ones.
func (i *Inspector) examineBacklogs(ctx context.Context, s *State, known urgency) urgency {
	ctx, cancel := context.WithTimeout(ctx, declarationsTimeout)
	defer cancel()
	u := urgency{tickSources: map[string][]string{}, shrinking: map[string]bool{}}
	readHistory := sync.OnceValues(func() (map[string]map[string][]cluster.Point, error) { return i.node.History(ctx) })
	for name, k := range s.Kinds {
		switch {
		case k.Waiting > 0 && k.Nodes == 0:
			if was, ok := known.tickSources[name]; ok {
				u.tickSources[name] = was
			} else {
				u.tickSources[name] = i.findTickSources(ctx, name)
			}
		case k.OldestMS > urgentAge.Milliseconds():
			if was, ok := known.shrinking[name]; ok {
				u.shrinking[name] = was
			} else if history, err := readHistory(); err == nil {
				oldest := time.Duration(k.OldestMS) * time.Millisecond
				u.shrinking[name] = isShrinking(omitArrival(mergeBacklogs(history, name), oldest))
			}
		}
	}
	return u
}

// sampleMailboxes continues the series of the mailboxes that have a backlog. The nodes keep no history of those.
func sampleMailboxes(s *State, before map[string]sizeSeries) map[string]sizeSeries {
	all := map[string]sizeSeries{}
	for id, n := range s.Nodes {
		if n.State == "online" && n.Mail > 0 && !hasPausedKind(s, id) {
			all[id] = before[id].add(s.Time, n.Mail)
		}
	}
	return all
}

// findTickSources returns the schedules that have sent the backlog of a kind. It returns none if the backlog has another
// message too, or cannot be read.
func (i *Inspector) findTickSources(ctx context.Context, kind string) (schedules []string) {
	names := wire.Cluster(i.node.Cluster())
	for _, stream := range []wire.Stream{wire.Work, wire.Lanes} { // Only the permissions of a node allow the search.
		if !access.Allows(ctx, i.node.Conn(), names.Absolute(">"), "$JS.API.DIRECT.GET."+names.Stream(stream)) {
			return nil
		}
	}
	for m, err := range i.node.Queued().Find(ctx, cluster.QueuedFilter{Kind: kind, State: cluster.QueuedReady, Limit: maxExaminedTicks}) {
		if err != nil {
			break
		}
		schedule, isTick := wire.ParseTickID(m.ID)
		if !isTick {
			return nil
		}
		schedules = append(schedules, schedule)
	}
	slices.Sort(schedules)
	return slices.Compact(schedules)
}
