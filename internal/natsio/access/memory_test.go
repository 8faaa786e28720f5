package access

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

// dialWithPermissions connects a user that may publish only to the given subjects.
func dialWithPermissions(t *testing.T, publish ...string) *nats.Conn {
	t.Helper()
	permissions := &server.Permissions{Publish: &server.SubjectPermission{Allow: publish}}
	s, err := server.NewServer(&server.Options{
		DontListen: true, NoLog: true, NoSigs: true,
		Users: []*server.User{{Username: "node", Password: "p", Permissions: permissions}},
	})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(s.Shutdown)
	return natstest.Dial(t, "", nats.InProcessServer(s), nats.UserInfo("node", "p"))
}

func TestPermissionsAreReadOnce(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, nc := t.Context(), dialWithPermissions(t, "a.>", userInfoSubject)
		if !Allows(ctx, nc, "a.x", "a.*") || !MayPublish(ctx, nc, "a.y") {
			t.Error("a permitted subject is not allowed")
		}
		if Allows(ctx, nc, "a.x", "b") || MayPublish(ctx, nc, "b") {
			t.Error("a forbidden subject is allowed")
		}
		if n := nc.Stats().OutMsgs; n != 1 {
			t.Errorf("%d requests, want 1", n)
		}
	})
}

func TestDenialIsRememberedIfPermissionsAreHidden(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, nc := t.Context(), dialWithPermissions(t, "a.>")
		if !Allows(ctx, nc, "b.x") || MayPublish(ctx, nc, "b.x") {
			t.Error("an unknown permission should be worth a try, but not confirmed")
		}
		request, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := nc.RequestWithContext(request, "b.x", nil)
		if err = ExplainTimeout(nc, err, "b.x"); !errors.Is(err, natsio.ErrDenied) {
			t.Fatalf("got %v, want ErrDenied", err)
		}
		if Allows(ctx, nc, "b.x") || Allows(ctx, nc, "b.*") || !Allows(ctx, nc, "a.x") {
			t.Error("the denial should rule out its own subject and no other")
		}
		time.Sleep(memoryPeriod) // An operator may have added the permission by now.
		if !Allows(ctx, nc, "b.x") {
			t.Error("the denial has not expired")
		}
	})
}
