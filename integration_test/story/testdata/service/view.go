package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

const (
	election  = "boss"
	spread    = "poll"
	oldSpread = "scrape"
	topic     = "chat"
)

// listTasks returns the keys of each spread. The allowances of the comparison are for twelve.
func (s *service) listTasks() map[string][]string {
	if s.IsCompared {
		return map[string][]string{spread: listIDs("device", 12)}
	}
	return map[string][]string{spread: listIDs("device", 24), oldSpread: listIDs("target", 6)}
}

// listOwnedTasks returns the sorted keys whose tasks this node should run.
func (s *service) listOwnedTasks() (owned []string) {
	for spread, keys := range s.listTasks() {
		for _, key := range keys {
			if owner, _ := s.node.View().Owner(spread, key); owner.ID == s.node.ID() {
				owned = append(owned, key)
			}
		}
	}
	slices.Sort(owned)
	return owned
}

func listIDs(prefix string, count int) (ids []string) {
	for i := range count {
		ids = append(ids, fmt.Sprint(prefix, "-", i))
	}
	return ids
}

// view is the state that the callbacks and watches of the service have reported.
type view struct {
	members, sessions, tasks sync.Map // The values are names.
	leader                   atomic.Pointer[cluster.Holder]
	isLeading                atomic.Bool
}

func listValues(m *sync.Map) (names []string) {
	for _, name := range m.Range {
		names = append(names, name.(string))
	}
	slices.Sort(names)
	return names
}

// checkView returns an error unless all callbacks and watches have caught up with the running nodes.
func (s *service) checkView(running []string) error {
	if got := listValues(&s.view.members); !slices.Equal(got, running) {
		return fmt.Errorf("the ready members are %v", got)
	}
	if got := listValues(&s.view.sessions); !slices.Equal(got, running) {
		return fmt.Errorf("the sessions are %v", got)
	}

	owned := s.listOwnedTasks()
	if got := listValues(&s.view.tasks); !slices.Equal(got, owned) {
		return fmt.Errorf("the tasks are %v, want %v", got, owned)
	}

	leader := s.view.leader.Load()
	if leader == nil || !slices.Contains(running, leader.Node) {
		return fmt.Errorf("the leader is %v", leader)
	}
	if isLeading := s.view.isLeading.Load(); isLeading != (leader.Node == s.node.ID()) {
		return fmt.Errorf("the leader is %v, and this node leads: %t", leader, isLeading)
	}

	if status := s.node.Status(); !status.Ready || !status.Connected || status.Stale {
		return fmt.Errorf("the status is %+v", status)
	}
	return nil
}

func (s *service) registerTasks() error {
	cluster.Lead(s.node, election, s.lead)
	s.devices = presence.New[int](s.node, "devices")
	if s.HasOldFeatures {
		if err := cluster.Spread(s.node, oldSpread, s.runTask).Set(s.listTasks()[oldSpread]); err != nil {
			return err
		}
	}
	return cluster.Spread(s.node, spread, s.runTask).Set(s.listTasks()[spread])
}

func reportLostTerm(ctx context.Context) {
	if errors.Is(context.Cause(ctx), cluster.ErrTermEnded) {
		reportf("a term was lost")
	}
}

func (s *service) lead(ctx context.Context, _ cluster.Term) error {
	reportf("leader started")
	s.view.isLeading.Store(true)
	defer s.view.isLeading.Store(false)

	select {
	case <-s.resign:
		reportf("leader resigned")
	case <-ctx.Done():
		reportf("leader canceled: %v", context.Cause(ctx))
		reportLostTerm(ctx)
	}
	return nil
}

func (s *service) runTask(ctx context.Context, key string, _ cluster.Term) error {
	remove, err := s.devices.Add(key, 1)
	if err != nil {
		return err
	}
	defer remove()

	report(event{Text: "task started on " + s.node.ID(), Detail: key})
	s.view.tasks.Store(key, key)
	defer s.view.tasks.Delete(key)

	<-ctx.Done()
	reportf("task canceled on %s: %v", s.node.ID(), context.Cause(ctx))
	reportLostTerm(ctx)
	return nil
}

func (s *service) watchMembers(ctx context.Context) {
	for e := range s.node.Watch(ctx) {
		m := e.Member
		report(event{Text: fmt.Sprint("member ", e.Kind, " ", m.ID, " ", m.State), Detail: fmt.Sprint(m.Reason, " ", m.Unready)})

		isPresent := e.Kind == cluster.Joined || e.Kind == cluster.Updated
		switch {
		case !isPresent:
			s.view.members.Delete(m.ID)
		case m.Unready:
			s.view.members.Store(m.ID, m.ID+" (unready)")
		default:
			s.view.members.Store(m.ID, m.ID)
		}
	}
}

func (s *service) watchLeader(ctx context.Context) {
	for holder := range s.node.WatchHolder(ctx, election) {
		report(event{Text: "holder changed", Detail: holder.Node})
		s.view.leader.Store(&holder)
	}
}

func (s *service) watchSessions(ctx context.Context) {
	for e := range s.sessions.Watch(ctx, "") {
		reportf("session %v %s", e.Kind, e.Key)
		switch e.Kind {
		case cluster.Joined:
			s.view.sessions.Store(e.ID, e.Key)
		case cluster.Left:
			s.view.sessions.Delete(e.ID)
		}
	}
}

// watchAccounts leaves out the writes of other processes, because those race with the start and the stop of this one.
func (s *service) watchAccounts(ctx context.Context) {
	for change, err := range s.accounts.Watch(ctx) {
		switch {
		case err != nil:
			reportf("Watch yielded %v", err)
		case change.Deleted:
			reportf("Watch yielded a deletion")
		case s.isOwn(change.Key):
			report(event{Operation: "state", ID: change.Key, Text: fmt.Sprint("watched ", change.Value)})
		}
	}
}

// followTopic leaves the messages of other processes out of the comparison, like watchAccounts.
func (s *service) followTopic(ctx context.Context) {
	start := cluster.Last(0)
	if s.IsCompared { // Its first message races with the start of this loop.
		start = cluster.Last(10)
	}

	for m, err := range cluster.Follow[said](ctx, s.node, topic, start) {
		if err != nil {
			reportf("Follow yielded %v", err)
			continue
		}

		reportRun("topic", m.Body.ID)
		if s.isOwn(m.Body.ID) {
			report(event{Operation: "topic", ID: m.Body.ID, Text: "followed"})
		}
	}
}
