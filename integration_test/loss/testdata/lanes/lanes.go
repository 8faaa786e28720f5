//go:build lanes

package main

import (
	"time"

	"github.com/catga/catga-go/cluster"
)

func init() {
	options = append(options, cluster.RateLimit(1000, time.Second), cluster.PerLane(func(lane string) cluster.LaneLimit {
		if lane == "slow" {
			return cluster.LaneLimit{Rate: 20, Concurrency: 1}
		}
		return cluster.LaneLimit{Concurrency: 8, Weight: len(lane)}
	}))
}
