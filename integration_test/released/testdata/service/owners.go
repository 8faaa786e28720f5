//go:build sixth

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/catga/catga-go/cluster"
)

// This file uses Spread, View.Owner, readiness and AllowOffline.

func init() {
	features[6] = append(features[6], addOwners)
	options = append(options, func(cfg *cluster.Config) {
		cfg.Ready = func() error {
			if isUnready.Load() {
				return errors.New("the database is down")
			}
			return nil
		}
	})
}

var isUnready atomic.Bool

// listDevices returns the keys of the tasks. Their characters are escaped in the names of their locks.
func listDevices() (keys []string) {
	for i := range 12 {
		keys = append(keys, fmt.Sprint("München:", i, "."))
	}
	return keys
}

func addOwners(_ context.Context, s *service) error {
	tasks := cluster.Spread(s.Node, "device.poll", func(ctx context.Context, key string, t cluster.Term) error {
		s.say("task began", key, fmt.Sprint(t.Fence()))
		<-ctx.Done()
		s.say("task ended", key, "")
		return nil
	})
	s.on("owners", s.sayOwners)
	s.on("unready", func(context.Context, string) error { isUnready.Store(true); return nil })
	s.on("offline", s.sendOffline)
	return tasks.Set(listDevices())
}

// sayOwners reports the owner of each task in this node's view, as KEY=NODE.
func (s *service) sayOwners(context.Context, string) error {
	var owners []string
	view := s.View()
	for _, key := range listDevices() {
		owner, _ := view.Owner("device.poll", key)
		owners = append(owners, key+"="+owner.ID)
	}
	s.say("owners", "", strings.Join(owners, " "))
	return nil
}

// sendOffline leaves a message for a node that has shut down.
func (s *service) sendOffline(ctx context.Context, peer string) error {
	return errors.Join(
		s.Wait(ctx, func(v cluster.View) bool { m, _ := v.Member(peer); return m.State != cluster.Online }),
		s.Send(ctx, cluster.To(peer), job{"offline"}, cluster.AllowOffline()),
	)
}
