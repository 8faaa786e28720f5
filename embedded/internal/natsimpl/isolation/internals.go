package isolation

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"reflect"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// internals holds private fields of a server.
type internals struct {
	clients, peers *net.TCPListener
	debug          *int32
	mu             sync.Locker
	routes         []reflect.Value // nested collections of connections, which mu guards
}

func findInternals(srv *server.Server) (internals, error) {
	s := reflect.ValueOf(srv)
	in := internals{
		debug:  addressOf[*int32](findField(findField(s, "logging"), "debug")),
		mu:     addressOf[sync.Locker](findField(s, "mu")),
		routes: []reflect.Value{findField(s, "routes"), findField(s, "accRoutes")},
	}
	in.clients, _ = readLocked[net.Listener](s, "listener").(*net.TCPListener)
	in.peers, _ = readLocked[net.Listener](s, "routeListener").(*net.TCPListener)
	hasRoutes := in.routes[0].IsValid() && in.routes[1].IsValid()
	if in.debug == nil || in.mu == nil || in.clients == nil || in.peers == nil || !hasRoutes {
		return internals{}, fmt.Errorf("%w: cannot find the connections of nats-server %s", errors.ErrUnsupported, server.VERSION)
	}
	return in, nil
}

// closeRoutes closes the sockets, so that the peers notice it even if the goroutines of the routes are blocked.
func (in internals) closeRoutes() {
	var routes []reflect.Value
	in.mu.Lock()
	for _, collection := range in.routes {
		routes = appendElements(routes, collection)
	}
	in.mu.Unlock()
	for _, route := range routes {
		conn := readLocked[net.Conn](route, "nc")
		if secured, ok := conn.(*tls.Conn); ok {
			conn = secured.NetConn()
		}
		if conn != nil {
			_ = conn.Close()
		}
	}
}

// appendElements flattens nested maps and slices of pointers. It dereferences them, because the collection can change later.
func appendElements(all []reflect.Value, v reflect.Value) []reflect.Value {
	if v.Kind() != reflect.Map && v.Kind() != reflect.Slice {
		return append(all, reflect.Indirect(v))
	}
	for _, element := range v.Seq2() {
		all = appendElements(all, element)
	}
	return all
}

// findField returns the zero Value unless v is, or points to, a struct with that field.
func findField(v reflect.Value, name string) reflect.Value {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	return v.FieldByName(name)
}

// addressOf returns the address of a field, even an unexported one, or nil if that is no P.
func addressOf[P any](field reflect.Value) (pointer P) {
	if field.CanAddr() {
		pointer, _ = reflect.TypeAssert[P](reflect.NewAt(field.Type(), field.Addr().UnsafePointer()))
	}
	return pointer
}

// readLocked reads a field under the mutex of its struct. It returns the zero value if either is missing.
func readLocked[T any](v reflect.Value, name string) (value T) {
	mu := addressOf[sync.Locker](findField(v, "mu"))
	field := addressOf[*T](findField(v, name))
	if mu == nil || field == nil {
		return value
	}
	mu.Lock()
	defer mu.Unlock()
	return *field
}
