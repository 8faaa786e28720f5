package natsconn

import (
	"errors"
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
