package natsconn

import (
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
)

func TestConnectionTriesBothTokens(t *testing.T) {
	natstest.Scenario(t)
	port, url := freePort(t)
	s := listen(t, server.Options{Port: port, Authorization: "old"})

	_, err := ConnectWith(t.Context(), Extras{Token: "new", OldToken: "older"}, url, nats.Token("new"))
	if !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("with two wrong tokens, got %v, want %v", err, nats.ErrAuthorization)
	}

	nc, err := ConnectWith(t.Context(), Extras{Token: "new", OldToken: "old"}, url, nats.Token("new"))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()

	for _, token := range []string{"new", "new", "old"} {
		s.Shutdown()
		s = listen(t, server.Options{Port: port, Authorization: token})
		natstest.Eventually(t, "the client logs in with the "+token+" token", func() bool { return nc.ConnectedServerId() == s.ID() })
	}
}

func TestTokenInTheURLCanBeRotated(t *testing.T) {
	natstest.Scenario(t)
	for _, c := range []struct {
		urls, accepted string
		option         nats.Option
	}{
		{"nats://new@ADDR", "new", nil},
		{"nats://new@ADDR", "old", nil},
		{"n%65w@ADDR", "old", nil},
		{"nats://new@127.0.0.1:1,nats://old@ADDR", "old", nil},
		{"nats://old@ADDR", "old", nil},
		{"nats://old@ADDR", "new", nats.Token("new")},
		{"nats://third@ADDR", "third", nats.Token("new")},
	} {
		s := listen(t, server.Options{Authorization: c.accepted})
		urls := strings.ReplaceAll(c.urls, "ADDR", s.Addr().String())

		nc, err := ConnectWith(t.Context(), Extras{Token: "new", OldToken: "old"}, urls, c.option)
		if err != nil {
			t.Errorf("ConnectWith(%s) to a server with the %s token = %v, want nil", c.urls, c.accepted, err)
			continue
		}
		nc.Close()
	}
}
