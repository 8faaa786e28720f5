package natsio

import (
	"runtime"
	"sync"
	"weak"

	"github.com/nats-io/nats.go"
)

// connections maps a stateKey[T] to a *T.
var connections sync.Map

type stateKey[T any] struct{ conn weak.Pointer[nats.Conn] }

// StateOf returns the one T that belongs to a connection, and creates it on first use. The application owns the
// connection and passes it to any number of nodes, stores and inspectors, which share what each has found out about
// NATS. T must not refer to the connection, which would then stay alive.
func StateOf[T any](nc *nats.Conn) *T {
	key := stateKey[T]{weak.Make(nc)}
	state, ok := connections.Load(key)
	if !ok {
		if state, ok = connections.LoadOrStore(key, new(T)); !ok {
			runtime.AddCleanup(nc, func(key stateKey[T]) { connections.Delete(key) }, key)
		}
	}
	return state.(*T)
}
