package simulation

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

// This file performs the operations on spreads, readiness and sessions. rules_owners_test.go checks them.

const (
	spreadName    = "poll"
	taskPrefix    = "task " // starts the name of a task's term
	sessionPrefix = "session"
	// holderCleanup is how long a task or a session takes to return after its context is canceled.
	holderCleanup = 700 * millisecond
	// failingKey is always listed, like the steadyKeys, but is the one that program.FailTask strikes.
	failingKey = "flaky"
)

var (
	steadyKeys   = []string{"a", "db:9100", "x.>", "y"}
	optionalKeys = []string{"db=3A9100", "a.0", ".", "ü *"}
)

// ownerHistory is what has happened to lists of tasks, readiness and sessions. Their terms are among those of the locks.
type ownerHistory struct {
	lists      []taskList
	taskFaults []taskFault
	unready    []unreadiness
	stops      []stop
	// directory is the result of Node.Holders at rest, and openTerms are the terms that were running then.
	directory    []cluster.Holder
	directoryErr error
	openTerms    []*term
	// storedSessions counts the records of sessions at rest. Holders hides those of dead nodes, purged or not.
	storedSessions int
	holderClaims   []holderClaim
}

type taskList struct {
	keys   []string
	since  duration
	nodes  map[string]string // the argument of Assign; nil if all members call Set
	hasher string            // the member that calls Set although the others call Assign, if any
}

type taskFault struct {
	panics bool
	at     duration
}

// unreadiness is a period in which Config.Ready of a node fails.
type unreadiness struct {
	node     string
	from, to duration
	isShared bool
}

// stop is the cancellation of the function of Node.Run, with the node's state in its own view.
type stop struct {
	process *process
	state   cluster.State
	at      duration
}

func (w *world) registerSpread(p *process) {
	if !w.Does(program.SetTasks, program.AssignTasks) {
		return
	}
	tasks := cluster.Spread(p.node, spreadName, func(ctx context.Context, key string, t cluster.Term) error {
		w.holdUntilCanceled(ctx, p, t, taskPrefix+key)
		if faults := w.copyHistory().taskFaults; ctx.Err() == nil && faults[len(faults)-1].panics {
			panic(errScripted)
		}
		return errScripted
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	p.tasks = tasks
	w.applyListLocked(p)
}

func (w *world) applyListLocked(p *process) {
	if p.tasks == nil || p.isDead || len(w.lists) == 0 {
		return
	}

	var err error
	if l := w.lists[len(w.lists)-1]; l.nodes == nil || l.hasher == p.id {
		err = p.tasks.Set(l.keys)
	} else {
		err = p.tasks.Assign(l.nodes)
	}
	if err != nil {
		panic(err)
	}
}

func (w *world) newTaskList(op program.Op) taskList {
	l := taskList{keys: append(slices.Clone(steadyKeys), failingKey), since: now()}
	for i, key := range optionalKeys {
		if op.Value>>i&1 == 1 {
			l.keys = append(l.keys, key)
		}
	}
	if op.Do == program.SetTasks {
		return l
	}

	l.nodes = map[string]string{}
	for i, key := range l.keys {
		l.nodes[key] = nameMember(w.PreferredNode(op, i))
	}
	if op.Fails {
		l.hasher = nameMember(op.Node)
	}
	return l
}

// holdUntilCanceled records a term whose function needs holderCleanup to return.
func (w *world) holdUntilCanceled(ctx context.Context, p *process, held cluster.Term, name string) *term {
	t := w.recordTerm(ctx, p, held, program.Op{Name: name, Value: 1, For: forever})
	w.mu.Lock()
	isAbrupt := p.isDead || errors.Is(t.cause, cluster.ErrTermEnded)
	if !isAbrupt {
		t.cleanup = holderCleanup
	}
	w.mu.Unlock()
	sleep(t.cleanup)
	return t
}

func (w *world) performOwnerOp(p *process, op program.Op) {
	w.mu.Lock()
	defer w.mu.Unlock()
	logf("%s: %s %q %b %v", nameMember(op.Node), op.Do, op.Name, op.Value, op.For)
	switch op.Do {
	case program.SetTasks, program.AssignTasks:
		w.lists = append(w.lists, w.newTaskList(op))
		for _, p := range w.lives {
			w.applyListLocked(p)
		}
	case program.FailTask:
		const maxFaults = 3 // The backoff then ends before the cluster counts as being at rest.
		if len(w.taskFaults) == maxFaults {
			return
		}
		w.taskFaults = append(w.taskFaults, taskFault{!op.Fails, now()})
		for _, t := range w.terms {
			if t.Name == taskPrefix+failingKey {
				t.dismiss()
			}
		}
	case program.FailReady:
		w.unready = append(w.unready, unreadiness{nameMember(op.Node), now(), now() + op.For, false})
	case program.FailAllReady:
		const maxSkew = 3 * second
		for i := range w.Nodes {
			from := now() + maxSkew*duration((i+op.Node)%w.Nodes)/duration(max(w.Nodes-1, 1))
			w.unready = append(w.unready, unreadiness{nameMember(i + 1), from, from + op.For, true})
		}
	case program.OpenSession:
		go w.holdSession(p, op.Name)
	}
}

func (w *world) holdSession(p *process, name string) {
	var t *term
	err := p.node.Lock(context.Background(), name, func(ctx context.Context, held cluster.Term) error {
		t = w.holdUntilCanceled(ctx, p, held, name)
		return nil
	}, cluster.WaitAtMost(5*time.Second))
	w.mu.Lock()
	defer w.mu.Unlock()
	if t != nil {
		t.hasSucceeded = err == nil
	}
}

// isUnready reports whether Config.Ready of a node fails throughout a period.
func (h *ownerHistory) isUnready(node string, from, to duration) bool {
	for _, u := range h.unready {
		if u.node == node && u.from <= from {
			from = max(from, u.to)
		}
	}
	return to < from
}

func (w *world) checkReady(p *process) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isUnready(p.id, now(), now()) {
		return errScripted
	}
	return nil
}

// joinUnderRun is like Node.Join, and makes p.shutDown cancel the context of Node.Run.
func (w *world) joinUnderRun(ctx context.Context, p *process) error {
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	joined, returned := make(chan struct{}), make(chan struct{})
	var err error
	go func() {
		defer close(returned)
		err = p.node.Run(running, func(ctx context.Context) error {
			close(joined)
			<-ctx.Done()
			self, _ := p.node.View().Member(p.id)
			w.mu.Lock()
			defer w.mu.Unlock()
			if !p.isDead {
				w.stops = append(w.stops, stop{p, self.State, now()})
			}
			return nil
		})
	}()
	p.shutDown = func(context.Context) error {
		cancel()
		<-returned
		return err
	}
	select {
	case <-joined:
		return nil
	case <-returned:
	case <-ctx.Done():
	}
	return cmp.Or(p.shutDown(ctx), ctx.Err(), cluster.ErrClosed)
}

// recordOwners reads the holders of the sessions of a cluster that is at rest.
func (w *world) recordOwners() {
	var holders []cluster.Holder
	var stored int
	var err, storedErr error
	if p := w.findLive(observer); p != nil && w.Does(program.OpenSession) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		holders, err = p.node.Holders(ctx)
		stored, storedErr = countStoredSessions(ctx, p.node)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.directory = slices.DeleteFunc(holders, func(h cluster.Holder) bool { return !strings.HasPrefix(h.Name, sessionPrefix) })
	w.directoryErr = errors.Join(err, storedErr)
	w.storedSessions = stored
	w.openTerms = slices.DeleteFunc(slices.Clone(w.terms), func(t *term) bool { return t.end != never.at })
}

func countStoredSessions(ctx context.Context, n *cluster.Node) (count int, _ error) {
	bucket := wire.Cluster(n.Cluster()).Bucket(wire.Locks)
	for m, err := range read.All(ctx, n.Conn(), bucket.Stream(), read.Query{Seq: 1, NextBySubj: bucket.KeySubject(">")}) {
		if err != nil {
			return 0, err
		}

		key := strings.TrimPrefix(m.Subject, bucket.KeySubject(""))
		if strings.HasPrefix(wire.Unescape(key), sessionPrefix) {
			count++
		}
	}
	return count, nil
}
