// Package overview asks the nodes and the streams of a cluster about its work, and adds up what they tell.
package overview

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/meter"
	"github.com/catga/catga-go/internal/wire"
)

// Overview is the work of the whole cluster at one moment.
type Overview struct {
	// Kinds are all that a member handles, or of which messages wait, sorted by name.
	Kinds []Kind
	// Mail are the messages to one node that it has not begun, by node.
	Mail map[string]int
	// Reports are those of the members that answered, sorted by node.
	Reports []Report
	// Silent are the errors of the other members, by node. They hang, or run an older version.
	Silent map[string]error
}

// Kind is the work of one kind on all nodes.
type Kind struct {
	Kind     string
	Waiting  int       // shared work and messages with keys that are stored and have not begun
	Oldest   time.Time // when the oldest of these was stored; zero if none waits
	Running  int       // handlers that run, also those of calls
	Places   int       // handlers of shared work that may run at the same time
	Retrying int       // messages that failed and wait for their next attempt
	Dead     int       // dead letters
	Nodes    int       // members that handle the kind and have answered
	Paused   int       // of these
}

// Report is what a node says about itself.
type Report struct {
	Node string
	// Kinds is what the node has done. It has no LastError, because that may quote a message.
	Kinds []meter.Stats
	// TookOver counts the messages that ran here again because another node was lost, by that node.
	TookOver map[string]int
	// Leads are the names that the node leads, or would if their leader were gone.
	Leads []string
}

// Answer is what a node tells the one that asks for an Overview, as JSON. Of messages with keys, the nodes that hand them
// out know how many wait or run, and the others how many of these run.
type Answer struct {
	Report
	Keyed     map[string]Waiting // messages with keys that wait or run, by kind
	KeyedRuns map[string]int     // those that run here
}

// Stored is what the streams tell.
type Stored struct {
	Work  map[string]Waiting // shared work, by kind
	Begun map[string]bool    // consumers whose messages were given to nodes. They wait only if these are gone

	naming wire.Naming    // The scheme of the names in Begun.
	Mail   map[string]int // messages for one node, by node
	Dead   map[string]int // dead letters, by kind
}

// Waiting are messages that are stored and have not begun.
type Waiting struct {
	Messages int
	Oldest   time.Time // when the first of them was stored
}

// Plus returns the messages of both.
func (w Waiting) Plus(o Waiting) Waiting {
	if w.Messages == 0 || o.Messages > 0 && o.Oldest.Before(w.Oldest) {
		w.Oldest = o.Oldest
	}
	w.Messages += o.Messages
	return w
}

// New adds up what the streams and the members tell. silent are the errors of the members without an answer.
func New(stored Stored, answers map[string]Answer, silent map[string]error) Overview {
	o := Overview{Mail: stored.Mail, Silent: silent}
	all := map[string]*Kind{}
	kind := func(name string) *Kind {
		if all[name] == nil {
			all[name] = &Kind{Kind: name}
		}
		return all[name]
	}
	keyed, keyedRuns := map[string]Waiting{}, map[string]int{}
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		a := answers[node]
		o.Reports = append(o.Reports, a.Report)
		for _, s := range a.Kinds {
			k := kind(s.Kind)
			k.Nodes++
			if s.Paused {
				k.Paused++
			}
			k.Running, k.Places, k.Retrying = k.Running+s.InFlight, k.Places+s.Places, k.Retrying+s.Retrying
		}
		for name, w := range a.Keyed {
			keyed[name] = keyed[name].Plus(w)
		}
		for name, n := range a.KeyedRuns {
			keyedRuns[name] += n
		}
	}
	for name, n := range stored.Dead {
		kind(name).Dead = n
	}
	waiting := maps.Clone(stored.Work)
	maps.DeleteFunc(waiting, func(name string, _ Waiting) bool {
		return stored.Begun[stored.naming.WorkConsumer(name)] && kind(name).Nodes > 0
	})
	maps.DeleteFunc(o.Mail, func(node string, _ int) bool {
		_, there := answers[node]
		return there && stored.Begun[stored.naming.NodeConsumer(node)]
	})
	for name, w := range keyed {
		if w.Messages -= keyedRuns[name]; w.Messages > 0 {
			waiting[name] = waiting[name].Plus(w)
		}
	}
	for name, w := range waiting {
		k := kind(name)
		k.Waiting, k.Oldest = w.Messages, w.Oldest
	}
	for _, k := range all {
		o.Kinds = append(o.Kinds, *k)
	}
	slices.SortFunc(o.Kinds, func(a, b Kind) int { return cmp.Compare(a.Kind, b.Kind) })
	return o
}
