// Package nodelocal lets the packages that build on a node keep state in it. That state lives as long as the node does,
// without a package-level map of nodes and without an exported method.
package nodelocal

import (
	"context"
	"reflect"
	"slices"
	"sync"
)

// Node is a *cluster.Node, which embeds a [Storage].
type Node interface{ storage() *Storage }

// Storage holds one value per type, and the tasks of a node. The zero value is ready to use. It has no exported
// methods, because embedding would add them to the API of the node.
type Storage struct {
	values    sync.Map // by reflect.Type
	internals any
	services  services

	mu         sync.Mutex
	tasks      []func(context.Context)
	finalTasks []func(context.Context)
}

func (s *Storage) storage() *Storage { return s }

// Get returns the node's value of type T, and calls create if there is none yet. Concurrent first calls may each call
// create, but all get the same value.
func Get[T any](n Node, create func() T) T {
	key := reflect.TypeFor[T]()
	value, ok := n.storage().values.Load(key)
	if !ok {
		value, _ = n.storage().values.LoadOrStore(key, create())
	}
	return value.(T)
}

// SetInternals is called once, by the constructor of the node.
func SetInternals(n Node, internals any) { n.storage().internals = internals }

// Internals returns the operations of the node that are not part of its API.
func Internals(n Node) any { return n.storage().internals }

// AddTask registers a function that runs for as long as the node is a member. It must be called before the node joins.
func AddTask(n Node, task func(context.Context)) {
	s := n.storage()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tasks = append(s.tasks, task)
}

// Tasks returns the functions that [AddTask] has registered.
func Tasks(n Node) []func(context.Context) {
	s := n.storage()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.tasks)
}

// AddFinalTask registers a function that runs during a graceful shutdown, after the last handler. The node gives it little
// time, and may skip it.
func AddFinalTask(n Node, task func(context.Context)) {
	s := n.storage()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finalTasks = append(s.finalTasks, task)
}

// FinalTasks returns the functions that [AddFinalTask] has registered.
func FinalTasks(n Node) []func(context.Context) {
	s := n.storage()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.finalTasks)
}
