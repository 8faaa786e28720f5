package natsio

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/outcome"
)

func TestFullness(t *testing.T) {
	refusal := func(status int, code jetstream.ErrorCode, text string) error {
		return fmt.Errorf("nats: %w", &jetstream.APIError{Code: status, ErrorCode: code, Description: text})
	}
	for _, c := range []struct {
		err      error
		want     Fullness
		names    string
		attempts int
	}{
		{refusal(503, 10077, "maximum bytes exceeded"), StreamFull, "WORK", 1},
		{refusal(503, 10077, "maximum messages per subject exceeded"), StreamFull, "WORK", 1},
		{fmt.Errorf("%w: LATER", outcome.ErrFull), StreamFull, "LATER", 1},
		{refusal(400, 10002, "resource limits exceeded for account"), AccountFull, "account", 1},
		{refusal(503, 10023, "insufficient resources"), ServerFull, "max_file_store", 3},
		{refusal(503, 10077, "store is closed"), NotFull, "closed", 10},
		{refusal(503, 10008, "JetStream system temporarily unavailable"), NotFull, "unavailable", 10},
		{refusal(400, 10071, "wrong last sequence: 4"), NotFull, "sequence", 1},
	} {
		explained := ExplainFull(c.err, "WORK")
		if got := FullnessOf(c.err); got != c.want || FullnessOf(explained) != c.want {
			t.Errorf("%v: got %d, and %d once it is explained, want %d", c.err, got, FullnessOf(explained), c.want)
		}
		if errors.Is(explained, outcome.ErrFull) != (c.want != NotFull) || !strings.Contains(explained.Error(), c.names) {
			t.Errorf("%v is explained as %q", c.err, explained)
		}
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			_ = Retry(t.Context(), nil, func(context.Context) error {
				if attempts++; attempts == 10 {
					return nil
				}
				return c.err
			})
			if attempts != c.attempts {
				t.Errorf("%v: %d attempts, want %d", c.err, attempts, c.attempts)
			}
		})
	}
}
