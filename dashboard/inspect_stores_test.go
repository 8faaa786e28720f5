package dashboard

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

// wantTombstones fails unless a text reports about the given percentage of tombstones.
func (s *scene) wantTombstones(text string, want int) {
	s.t.Helper()
	match := regexp.MustCompile(`about (\d+) % of it is tombstones`).FindStringSubmatch(text)
	if match == nil {
		s.t.Fatalf("%q does not mention tombstones", text)
	}
	if got, _ := strconv.Atoi(match[1]); got < want-8 || got > want+8 {
		s.t.Errorf("%q reports %d %% of tombstones, want about %d", text, got, want)
	}
}

func TestFillingStoreIsReportedWithItsTombstones(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		const limit = 1 << 20
		ctx := s.t.Context()
		carts, err := state.Open[string](ctx, s.sender, "carts")
		s.must(err)
		stream, err := s.sender.Streams().Update(ctx, "state.carts", cluster.StreamLimits{MaxBytes: limit})
		s.must(err)
		used := func() int64 {
			stream, err := s.sender.Streams().Get(ctx, "state.carts")
			s.must(err)
			return stream.Bytes
		}
		written := 0
		add := func(size int) (key string, err error) {
			written++
			key = fmt.Sprintf("%0200d", written)
			_, err = carts.Update(ctx, key, func(v *string) error { *v = strings.Repeat("x", size); return nil })
			return key, err
		}

		for written < limit/1000 {
			key, err := add(1)
			s.must(err)
			s.must(carts.Delete(ctx, key))
		}
		tombstones := used()
		for used() < limit*85/100 {
			_, err := add(10_000)
			s.must(err)
		}
		check, filling, _ := s.diagnose(codeStreamFilling)
		s.wantText(filling.Title, stream.NATSName)
		s.wantText(check.Fix, "catga streams set "+stream.NATSName+" --max-bytes 2097152")
		s.wantTombstones(filling.Detail, int(100*tombstones/used()))

		s.wait(time.Minute) // The estimate expires.
		for err == nil {
			_, err = add(10_000)
		}
		if !errors.Is(err, cluster.ErrFull) {
			s.t.Fatalf("got %v, want ErrFull", err)
		}
		s.wantTombstones(err.Error(), int(100*tombstones/used()))
		_, full, _ := s.diagnose(codeStreamFull)
		s.wantText(full.Detail, stream.NATSName, "rejects new keys")
		s.wantTombstones(full.Detail, int(100*tombstones/used()))
	})
}

// The store users of the cluster shop_x has the same bucket as a store x_users of the cluster shop would have.
func TestStoreOfAnotherClusterIsLeftAlone(t *testing.T) {
	runScene(t, func(s *scene) {
		ctx := s.t.Context()
		other, err := cluster.New(s.sender.Conn(), cluster.Config{Cluster: s.sender.Cluster() + "_x", MaxBytes: 1 << 20})
		s.must(err)
		defer other.Close()
		users, err := state.Open[string](ctx, other, "users")
		s.must(err)
		_, err = users.Update(ctx, "ann", func(v *string) error { *v = strings.Repeat("x", 900<<10); return nil })
		s.must(err)

		_, err = state.Open[string](ctx, s.sender, "x_users")
		if !errors.Is(err, cluster.ErrDiffers) || strings.Contains(err.Error(), "nats stream") {
			s.t.Fatalf("Open() = %v, want ErrDiffers without a command", err)
		}
		s.wantText(err.Error(), "users of the cluster "+other.Cluster(), "choose another name")

		status, err := Inspect(s.sender).State(ctx)
		s.must(err)
		status.Complete(0)
		if got := codes(status); strings.Contains(got, "stream_") {
			s.t.Errorf("the findings are %s, want none about the other cluster's store", got)
		}
	})
}
