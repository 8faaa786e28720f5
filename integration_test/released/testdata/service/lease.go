//go:build seventh

package main

import (
	"time"

	"github.com/catga/catga-go/cluster"
)

// This file uses a lease other than the default, which the other version must read from the member's record.

func init() {
	options = append(options, func(cfg *cluster.Config) { cfg.Lease = 13 * time.Second })
}
