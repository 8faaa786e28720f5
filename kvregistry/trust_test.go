package kvregistry

import (
	"context"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry/internal/wire"
)

// A node that sees its own declaration of death stops its exclusive work immediately, even if its peers still answer
// and rejoining takes long. Other nodes take its locks without delay.
func TestTrustEndsWhenDeclaredDead(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		m := natstest.Memory(t)
		joined, rejoin := false, make(chan struct{})
		a := joinRegistry(t, m, Config{Node: "a", Prepare: func(context.Context, string) error {
			if joined {
				<-rejoin
			}
			joined = true
			return nil
		}})
		b := joinRegistry(t, m, Config{Node: "b"})
		time.Sleep(time.Second)
		trusted := a.Trusted()
		if trusted.Err() != nil {
			t.Fatal("not trusted after joining")
		}
		c, err := b.store.Get(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		record, _ := c.Member()
		if _, err := b.store.Put(t.Context(), "a", record.With(map[string]any{"state": wire.Lost}), 0, c.Revision); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * tickInterval)
		if trusted.Err() == nil {
			t.Error("still trusted after being declared dead")
		}
		close(rejoin)
		time.Sleep(2 * time.Second)
		if a.Trusted().Err() != nil {
			t.Error("not trusted after rejoining")
		}
	})
}
