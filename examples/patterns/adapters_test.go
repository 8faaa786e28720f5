package patterns_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
)

type tenantKey struct{}

// withTenant is for Config.Middleware, which wraps every handler and sees each message before its body is decoded. A
// sender attaches the header with cluster.Header("Tenant", "org-17").
func withTenant(next cluster.Handler) cluster.Handler {
	return func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
		tenant := m.Header.Get("Tenant")
		if tenant == "" {
			return cluster.Raw{}, cluster.Permanent(errors.New("the header Tenant is missing"))
		}
		return next(context.WithValue(ctx, tenantKey{}, tenant), m)
	}
}

func TestMiddleware(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		var tenants []any
		cfg := cluster.Config{Middleware: []func(cluster.Handler) cluster.Handler{withTenant}}
		node := c.Join(cfg, func(node *cluster.Node) {
			cluster.Handle(node, func(ctx context.Context, _ *cluster.Msg[Invalidate]) error {
				tenants = append(tenants, ctx.Value(tenantKey{}))
				return nil
			})
		})
		if err := node.Send(t.Context(), cluster.Any(), Invalidate{}, cluster.Header("Tenant", "org-17")); err != nil {
			t.Fatal(err)
		}
		c.Settle()
		if len(tenants) != 1 || tenants[0] != "org-17" {
			t.Errorf("handled for %v", tenants)
		}
	})
}

// Protobuf is a Config.Codec for senders and receivers. Handlers take the pointer type, as in cluster.Msg[*pb.Order]. A
// node with this codec still decodes JSON, so update the receivers first.
type Protobuf struct{}

func (Protobuf) ContentType() string { return "application/protobuf" }

func (Protobuf) Marshal(v any) ([]byte, error) {
	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("%T is not a protobuf message", v)
	}
	return proto.Marshal(m)
}

func (Protobuf) Unmarshal(data []byte, v any) error {
	// The handler's type is a pointer, so v points to a nil pointer.
	if p := reflect.ValueOf(v).Elem(); p.Kind() == reflect.Pointer {
		p.Set(reflect.New(p.Type().Elem()))
		v = p.Interface()
	}
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("%T is not a protobuf message", v)
	}
	return proto.Unmarshal(data, m)
}

// Double stands for a generated type, to which a file in its package has added Kind and Returns.
type Double struct{ wrapperspb.Int64Value }

func (*Double) Kind() string                   { return "number.double" }
func (*Double) Returns(*wrapperspb.Int64Value) {}

func TestProtobuf(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		c.Join(cluster.Config{Codec: Protobuf{}}, func(node *cluster.Node) {
			cluster.HandleCall(node, func(_ context.Context, m *cluster.Msg[*Double]) (*wrapperspb.Int64Value, error) {
				return wrapperspb.Int64(2 * m.Body.GetValue()), nil
			})
		})
		caller := c.Join(cluster.Config{Codec: Protobuf{}}, nil)
		reply, err := cluster.Call(t.Context(), caller, cluster.Any(), &Double{wrapperspb.Int64Value{Value: 21}})
		if reply.GetValue() != 42 || err != nil {
			t.Errorf("got %v, %v", reply, err)
		}
	})
}

// tryLock acquires a lock and holds it until unlock is called or ctx is done. unlock reports whether it was lost earlier.
//
// Some libraries, such as gocron, need a lock in this form. Their work is not canceled if the lock is lost, so prefer
// Lock itself in your own code.
func tryLock(ctx context.Context, node *cluster.Node, name string) (unlock func() error, err error) {
	acquired, release, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		result <- node.Lock(ctx, name, func(ctx context.Context, _ cluster.Term) error {
			close(acquired)
			select {
			case <-release:
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}, cluster.WaitAtMost(0))
	}()
	select {
	case <-acquired:
		return func() error {
			close(release)
			return <-result
		}, nil
	case err := <-result:
		return nil, err
	}
}

func TestTryLock(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		a, b := c.Join(cluster.Config{}, nil), c.Join(cluster.Config{}, nil)
		unlock, err := tryLock(t.Context(), a, "report")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tryLock(t.Context(), b, "report"); !errors.Is(err, cluster.ErrLocked) {
			t.Errorf("while the lock is held: %v", err)
		}
		if err := unlock(); err != nil {
			t.Error(err)
		}
		if unlock, err = tryLock(t.Context(), b, "report"); err != nil {
			t.Fatal(err)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if err := unlock(); err == nil {
			t.Error("unlock does not report that the lock had ended")
		}
	})
}
