package admin

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/internal/natstest"
)

// A user without a deadline learns what has not answered.
func TestSilenceIsNamed(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	s := start(t, embedded.Config{})
	if _, err := s.Conn().SubscribeSync("silent"); err != nil {
		t.Fatal(err)
	}
	err := requestJSON(t.Context(), s.Conn(), "silent", nil, nil)
	if !isTemporary(err) || !strings.Contains(err.Error(), "NATS has not answered silent in time") {
		t.Errorf("err %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := requestJSON(ctx, s.Conn(), "silent", nil, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("err %v", err)
	}
}
