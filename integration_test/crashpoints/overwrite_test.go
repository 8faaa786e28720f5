//go:build long && linux && (amd64 || arm64)

package crashpoints

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestOverwrittenValueStaysAwayAtEveryCrashPoint(t *testing.T) {
	t.Run("plain", func(t *testing.T) { testCrashPoints(t, setup{Servers: 1, Overwrites: true}) })
	t.Run("encrypted", func(t *testing.T) { testCrashPoints(t, setup{Servers: 1, Overwrites: true, Key: "secret"}) })
}

// overwriteSteps include a start after a crash, so their states include a second kill while the server writes the tombstones.
var overwriteSteps = []step{
	{"start", (*program).start, content{}},
	{"create", (*program).createBucket, content{1 << 20, "", 0, 0}},
	{"put", put("kept", "a"), content{1 << 20, "a", 1, 0}},
	{"put another", put("key", "b"), content{1 << 20, "ab", 2, 0}},
	{"overwrite", put("key", "c"), content{1 << 20, "ac", 3, 0}},
	{"delete", (*program).deleteThirdMessage, content{1 << 20, "a", 3, 0}},
	{"crash", (*program).imitateCrash, content{1 << 20, "a", 3, 0}},
	{"recover", (*program).start, content{1 << 20, "a", 3, 0}},
	{"put again", put("kept", "d"), content{1 << 20, "d", 4, 0}},
}

func (p *program) createBucket(ctx context.Context) error {
	_, err := p.js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"S.*"}, MaxMsgsPerSubject: 1, MaxBytes: 1 << 20})
	return err
}

// put has no effect if the key has that value already.
func put(key, value string) func(*program, context.Context) error {
	return func(p *program, ctx context.Context) error {
		_, err := p.js.Publish(ctx, "S."+key, []byte(value), jetstream.WithMsgID(value))
		return err
	}
}

func (p *program) deleteThirdMessage(ctx context.Context) error {
	stream, err := p.js.Stream(ctx, "S")
	if err != nil {
		return err
	}
	if _, err := stream.GetMsg(ctx, 3); errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil
	}
	return stream.DeleteMsg(ctx, 3)
}

// imitateCrash stops the victim, and removes the two files by which a stop differs from a kill: the seal and the index.
func (p *program) imitateCrash(ctx context.Context) error {
	store := filepath.Join(p.Root, victim, "jetstream")
	return errors.Join(
		p.stop(ctx),
		os.Remove(filepath.Join(store, ".snap-staging", "catga.ledger")),
		os.Remove(filepath.Join(store, "$G", "streams", "S", "msgs", "index.db")),
	)
}
