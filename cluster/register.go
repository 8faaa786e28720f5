package cluster

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/catga/catga-go/internal/risk"
)

// Register registers every exported method of service that has one of these forms as a handler:
//
//	func (s *Orders) Place(ctx context.Context, m *cluster.Msg[PlaceOrder]) error         // like Handle
//	func (s *Orders) Price(ctx context.Context, m *cluster.Msg[GetPrice]) (Price, error)  // like HandleCall
//
// Use [Handle] or [HandleCall] for a kind that needs options. Other methods are ignored, but Register logs a warning
// for each one that takes a [Msg] of a kind without a handler: for example, a method with a pointer receiver when
// service is not a pointer, or one that takes the Msg by value.
//
// Register panics in the same cases as Handle, if service has no handler methods, and if a method takes a context and a
// message but has the wrong types or results.
func Register(n *Node, service any) {
	v, found := reflect.ValueOf(service), 0
	if !v.IsValid() {
		panic("cluster: Register: the service is nil")
	}
	for i := range v.NumMethod() {
		kind, h, problem := handlerFromMethod(n, v.Method(i))
		switch {
		case problem != "":
			panic(fmt.Sprintf("cluster: Register: %T.%s %s", service, v.Type().Method(i).Name, problem))
		case h != nil:
			n.HandleRaw(kind, h)
			found++
		}
	}
	if found == 0 {
		panic(fmt.Sprintf("cluster: Register: %T has no exported method such as "+
			"func(context.Context, *cluster.Msg[T]) error. "+
			"If its methods have a pointer receiver, pass a pointer", service))
	}
	n.warnOfSkippedMethods(v.Type())
}

// warnOfSkippedMethods logs the methods of a service type that take a Msg whose kind has no handler. This is not a
// panic, because such a method may be a helper, or may be registered separately afterwards.
func (n *Node) warnOfSkippedMethods(service reflect.Type) {
	withPointerMethods := service
	if service.Kind() != reflect.Pointer {
		withPointerMethods = reflect.PointerTo(service)
	}
	for method := range withPointerMethods.Methods() {
		fix := "give it the parameters (context.Context, *cluster.Msg[T])"
		if _, ok := service.MethodByName(method.Name); !ok {
			fix = "it has a pointer receiver, so pass a pointer to Register"
		}
		for param := range method.Type.Ins() {
			if kind, ok := kindOfMsgType(param); ok && !slices.Contains(n.router.Kinds(), kind) {
				n.cfg.Log.Warn("Register skipped a method that takes a message", "cluster", n.cfg.Cluster, "node", n.id,
					"method", service.String()+"."+method.Name, "kind", kind, "fix", fix, risk.Attr())
			}
		}
	}
}

// kindOfMsgType returns the kind of T if t is Msg[T] or *Msg[T], and T is a message type with a fixed kind.
func kindOfMsgType(t reflect.Type) (kind string, ok bool) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || !reflect.PointerTo(t).Implements(reflect.TypeFor[anyMsg]()) {
		return "", false
	}
	body, ok := t.FieldByName("Body")
	if !ok || !body.Type.Implements(reflect.TypeFor[Message]()) ||
		body.Type.Kind() == reflect.Interface || body.Type == reflect.TypeFor[Raw]() {
		return "", false
	}
	return kindOfType("Register", body.Type), true
}

// anyMsg is a *Msg[T] whose T is known only at run time.
type anyMsg interface {
	decodeFrom(n *Node, raw *Msg[Raw]) error
}

// handlerFromMethod converts a method to a Handler. It returns zero values for a method that is not meant to be a
// handler, and describes the problem if the method looks like a handler but has the wrong signature.
func handlerFromMethod(n *Node, method reflect.Value) (kind string, h Handler, problem string) {
	t := method.Type()
	if t.NumIn() != 2 || t.In(0) != reflect.TypeFor[context.Context]() {
		return "", nil, ""
	}
	if t.In(1).Implements(reflect.TypeFor[Message]()) {
		return "", nil, fmt.Sprintf("takes %v: a handler takes *cluster.Msg[%[1]v]", t.In(1))
	}
	if !t.In(1).Implements(reflect.TypeFor[anyMsg]()) {
		return "", nil, ""
	}
	body, _ := t.In(1).Elem().FieldByName("Body")
	answers := t.NumOut() == 2
	if t.NumOut() == 0 || t.NumOut() > 2 || t.Out(t.NumOut()-1) != reflect.TypeFor[error]() {
		return "", nil, "must return an error, or a reply and an error"
	}
	if !body.Type.Implements(reflect.TypeFor[Message]()) {
		return "", nil, fmt.Sprintf("takes %v, which is not a message: it has no method Kind() string", body.Type)
	}
	if answers {
		if returns, ok := body.Type.MethodByName("Returns"); !ok || returns.Type.NumIn() != 2 ||
			returns.Type.In(1) != t.Out(0) {
			return "", nil, fmt.Sprintf("replies to %v with %v, so the request type needs the method Returns(%[2]v)",
				body.Type, t.Out(0))
		}
	}
	return kindOfType("Register", body.Type), func(ctx context.Context, raw *Msg[Raw]) (Raw, error) {
		m := reflect.New(t.In(1).Elem())
		if err := m.Interface().(anyMsg).decodeFrom(n, raw); err != nil {
			return Raw{}, err
		}
		out := method.Call([]reflect.Value{reflect.ValueOf(ctx), m})
		if err, _ := out[len(out)-1].Interface().(error); err != nil || !answers {
			return Raw{}, err
		}
		return n.encodeReply(raw, out[0].Interface())
	}, ""
}
