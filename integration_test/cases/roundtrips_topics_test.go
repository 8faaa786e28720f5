package cases_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/catga/catga-go/cluster"
)

func TestRoundTripsOfTopics(t *testing.T) {
	runSite(t, func(s site) {
		p := newPair(s)
		s.check(p.client.SendBatch(s.ctx, cluster.Topic("room"), slices.Repeat([]cluster.Message{event{}}, 5)))
		readLast := func(n int) func() error {
			return func() (failures error) {
				for _, err := range cluster.Read[event](s.ctx, p.client, "room", cluster.Last(n)) {
					failures = errors.Join(failures, err)
				}
				return failures
			}
		}
		p.pinAll([]operation{
			{"Read of the last messages", 5, readLast(3)},
			{"the same if the topic has fewer", 6, readLast(50)},
		})
	})
}
