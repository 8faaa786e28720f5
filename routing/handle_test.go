package routing

import (
	"context"
	"fmt"
	"sync"
	"testing"
)

// A program may serve its metrics before it registers its handlers.
func TestStatsWhileHandlersAreRegistered(t *testing.T) {
	r := router(t, nil)
	const kinds = 1000
	var reader sync.WaitGroup
	reader.Go(func() {
		for len(r.Stats()) < kinds {
			_ = r.Pause("kind-0")
			r.Kinds()
		}
	})
	for i := range kinds {
		r.Handle(fmt.Sprint("kind-", i), func(context.Context, *Delivery) (Raw, error) { return Raw{}, nil }, HandleOptions{})
	}
	reader.Wait()
}
