package natsraft

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/natstest"
)

func TestProofPassesWithTheLinkedServer(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir := filepath.Join(t.TempDir(), "proof")

	if err := ProveFilter(ctx, dir); err != nil {
		t.Errorf("ProveFilter() = %v, want nil", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat of the scratch directory = %v, want %v", err, fs.ErrNotExist)
	}
}

func TestProofFailsIfEitherFilterHasNoEffect(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	for name, c := range map[string]struct {
		suffix       string
		isRecognized bool
	}{
		"reworded request":   {requestSuffix, false},
		"reworded response":  {responseSuffix, false},
		"copy of a request":  {requestSuffix, true},
		"copy of a response": {responseSuffix, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			guard := NewVoteGuard([]string{natsimpl.MetaGroup})

			err := runProof(ctx, t.TempDir(), func(format string, args []any) bool {
				if strings.HasSuffix(format, c.suffix) && !strings.Contains(format, natsimpl.MetaGroup) {
					return c.isRecognized
				}
				return guard.voidVote(format, args)
			}, filterEntries)
			if !errors.Is(err, errUnguarded) {
				t.Errorf("runProof() = %v, want %v", err, errUnguarded)
			}
		})
	}
}

func TestProofFailsIfEntriesAreNotFiltered(t *testing.T) {
	natstest.Scenario(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	guard := NewVoteGuard([]string{natsimpl.MetaGroup})

	err := runProof(ctx, t.TempDir(), guard.voidVote, func(*server.Server, string, leaderJudge) {})
	if !errors.Is(err, errFollowed) {
		t.Errorf("runProof() = %v, want %v", err, errFollowed)
	}
}
