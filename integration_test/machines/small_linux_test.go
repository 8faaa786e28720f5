//go:build long

package machines_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
	"github.com/catga/catga-go/internal/natstest"
)

// The backlog fills the streams of keys and of work, and every keyed message has its own key.
func TestThreeCopiesLiveOnSmallMachines(t *testing.T) {
	natstest.Slow(t)
	s := newShop(t)
	s.start(s.copies...)
	client := s.observe()
	if err := client.PauseKind(t.Context(), parcel{}.Kind()); err != nil {
		t.Fatal(err)
	}
	scan := make([]byte, 50_000)
	_, _ = rand.Read(scan)
	ledger := sendUntilFull(t, client, 1000, func(i int) (cluster.Target, parcel) {
		return cluster.Key(fmt.Sprint(i)), parcel{ID: fmt.Sprint("k", i)}
	})
	ledger = append(ledger, sendUntilFull(t, client, 10, func(i int) (cluster.Target, parcel) {
		return cluster.Any(), parcel{fmt.Sprint("w", i), scan}
	})...)
	s.checkLimits(fmt.Sprintf("a backlog of %d messages", len(ledger)))

	s.copies[0].stop(os.Kill)
	s.start(s.copies[0])
	s.checkLimits("a kill")

	s.wipe(s.copies[1])
	s.start(s.copies[1])
	s.checkLimits("a replaced machine")

	backup := filepath.Join(t.TempDir(), "backup")
	operator, err := embedded.DialOrStart(t.Context(), s.listURLs(), embedded.Config{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(admin.Backup(t.Context(), operator, backup), operator.Close(), client.Close()); err != nil {
		t.Fatal(err)
	}
	for _, c := range s.copies {
		s.wipe(c)
		c.RestoreFrom = backup
	}
	s.start(s.copies...)
	s.checkLimits("a backup and a restore")

	if err := s.observe().ResumeKind(t.Context(), parcel{}.Kind()); err != nil {
		t.Fatal(err)
	}
	s.awaitLines(ledger)
	s.checkLimits("draining")
}

func (s *shop) wipe(c *shopCopy) {
	c.stop(os.Kill)
	if err := os.RemoveAll(c.Dir); err != nil {
		s.t.Fatal(err)
	}
}

// sendUntilFull returns the IDs of the messages in the batches that were accepted.
func sendUntilFull(t *testing.T, n *cluster.Node, batchSize int, build func(int) (cluster.Target, parcel)) (accepted []string) {
	for {
		var ids []string
		var batch []cluster.Packed
		for i := range batchSize {
			to, m := build(len(accepted) + i)
			packed, err := n.Pack(t.Context(), to, m)
			if err != nil {
				t.Fatal(err)
			}
			ids, batch = append(ids, m.ID), append(batch, packed...)
		}
		switch err := n.SendPacked(t.Context(), batch); {
		case errors.Is(err, cluster.ErrFull) && len(accepted) > 0:
			return accepted
		case err != nil:
			t.Fatal(err)
		}
		accepted = append(accepted, ids...)
	}
}
