package access

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

func TestCovers(t *testing.T) {
	for _, c := range []struct {
		pattern, subject string
		want             bool
	}{
		{"a.b", "a.b", true},
		{"a.b", "a.c", false},
		{"a.b", "a.b.c", false},
		{"a.b.c", "a.b", false},
		{"a.*", "a.b", true},
		{"a.*", "a.*", true},
		{"a.*", "a.>", false},
		{"a.*", "a.b.c", false},
		{"a.b", "a.*", false},
		{"a.>", "a", false},
		{"a.>", "a.b.c", true},
		{"a.>", "a.>", true},
		{"a.>", "a.*.c", true},
		{"a.b.>", "a.>", false},
		{">", "a.>", true},
		{"*.b", "a.b", true},
		{"a.b queue", "a.b", true},
	} {
		if got := patternCovers(c.pattern, c.subject); got != c.want {
			t.Errorf("covers(%q, %q) = %v", c.pattern, c.subject, got)
		}
	}
}

func TestPermittedNamesAllThatIsMissing(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t, natstest.ConfigText(`authorization { users: [
		{user: all, password: p}
		{user: some, password: p, permissions: {publish: ["a.>", "$SYS.REQ.USER.INFO"], subscribe: ["_INBOX.>", "c.*"]}}
		{user: but, password: p, permissions: {publish: {deny: ["b", "c.>"]}}}
		{user: silent, password: p, permissions: {publish: ["a.>"]}}
		{user: deaf, password: p, permissions: {subscribe: ["a.>"]}}
	] }`))
	for user, want := range map[string]string{
		"all":    "",
		"some":   "publish to b, c.x, and to subscribe to d.*",
		"but":    "publish to b, c.x",
		"silent": "", // the user may not ask, so the server does not tell
		"deaf":   "subscribe to _INBOX.>, where answers arrive",
	} {
		nc := natstest.Dial(t, s.URL(), nats.UserInfo(user, "p"))
		err := CheckPermissions(t.Context(), nc, []string{"a.x", "b", "c.x"}, []string{"c.*", "d.*"})
		switch {
		case want == "" && err != nil:
			t.Errorf("%s: %v", user, err)
		case want != "" && (!errors.Is(err, natsio.ErrDenied) || !strings.Contains(err.Error(), want)):
			t.Errorf("%s: %v, want %q", user, err, want)
		}
	}
}

// A server behind a leaf node also answers what the user may do. Only this node's server knows.
func TestPermittedIgnoresLeafNodes(t *testing.T) {
	t.Parallel()
	hub, leaf := natstest.StartLeaf(t)
	for _, s := range []*natstest.Server{hub, leaf} {
		nc := natstest.Dial(t, s.URL())
		for i := range 200 {
			if err := CheckPermissions(t.Context(), nc, []string{"$JS.API.STREAM.INFO.*", "$KV.>"}, []string{"$KV.>"}); err != nil {
				t.Fatal(fmt.Sprintf("question %d:", i), err)
			}
		}
	}
}
