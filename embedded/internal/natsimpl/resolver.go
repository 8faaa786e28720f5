package natsimpl

import (
	"context"
	"reflect"

	"github.com/nats-io/nats-server/v2/server"
)

// HostLookup returns the IP addresses of a host. The caller may modify them.
type HostLookup func(host string) ([]string, error)

// LookupHost implements the private resolver interface of nats-server, which passes a context that is never done.
func (f HostLookup) LookupHost(_ context.Context, host string) ([]string, error) { return f(host) }

// SetRouteResolver makes a server that has not started yet resolve its routes with lookup. It returns false if this
// version of nats-server lacks the private field, and therefore keeps using net.DefaultResolver.
func SetRouteResolver(srv *server.Server, lookup HostLookup) bool {
	field := reflect.ValueOf(srv).Elem().FieldByName("routeResolver")
	if !field.IsValid() || !reflect.TypeFor[HostLookup]().AssignableTo(field.Type()) {
		return false
	}

	reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem().Set(reflect.ValueOf(lookup))
	return true
}
