package testbed

import (
	"fmt"
	"reflect"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// Running returns the nats-server, or nil while it is stopped.
func (s *Server) Running() *server.Server {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running
}

// InterceptFiring makes a server call before for each due message of a stream, after it has collected the message and before
// it stores the copy. The server holds no lock then, so before can block, which stands for a crowd or a slow disk. The stream
// must not be firing during the call, and a restart of the server ends the effect.
func InterceptFiring(s *server.Server, stream string, before func()) error {
	account := useLocked(reflectJetStream(s), "accounts", func(accounts reflect.Value) reflect.Value {
		return accounts.MapIndex(reflect.ValueOf(server.DEFAULT_GLOBAL_ACCOUNT))
	})
	replica := useLocked(account.Elem(), "streams", func(streams reflect.Value) reflect.Value {
		return streams.MapIndex(reflect.ValueOf(stream))
	})
	if !replica.IsValid() {
		return fmt.Errorf("%s has no replica of %s", s.Name(), stream)
	}

	store := useLocked(replica.Elem(), "store", reflect.Value.Elem)
	useLocked(store.Elem(), "pmsgcb", func(callback reflect.Value) reflect.Value {
		storeCopy := reflect.ValueOf(callback.Interface())
		callback.Set(reflect.MakeFunc(callback.Type(), func(args []reflect.Value) []reflect.Value {
			before()
			return storeCopy.Call(args)
		}))
		return callback
	})
	return nil
}

// useLocked calls use with a private field of a struct, while it holds the struct's mutex.
func useLocked(owner reflect.Value, name string, use func(field reflect.Value) reflect.Value) reflect.Value {
	pointTo := func(name string) reflect.Value {
		field := owner.FieldByName(name)
		return reflect.NewAt(field.Type(), field.Addr().UnsafePointer())
	}

	mu := pointTo("mu").Interface().(sync.Locker)
	mu.Lock()
	defer mu.Unlock()
	return use(pointTo(name).Elem())
}
