package main

import (
	"context"
	"errors"
	"testing"

	"github.com/catga/catga-go/cluster"
)

type tenantDigest struct{}

func (tenantDigest) Kind() string { return "digest" }

func TestScheduleIsPausedAndResumed(t *testing.T) {
	s := newShop(t)
	n, err := cluster.New(s.srv.Conn(), cluster.Config{Cluster: "shop", Node: "mailer-1"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	cluster.Handle(n, func(context.Context, *cluster.Msg[tenantDigest]) error { return nil })
	if err := errors.Join(n.Join(t.Context()), n.Schedule(t.Context(), "acme.com", "@every 24h", tenantDigest{})); err != nil {
		t.Fatal(err)
	}

	s.want(t, 0, `^Paused acme.com`, "schedules", "pause", "acme.com")
	s.want(t, 0, `acme.com .* paused +mailer-1 +\S`, "schedules")
	s.want(t, 0, `"paused": true,\s+"declared_by": "mailer-1",\s+"updated": "2`, "schedules", "-o", "json")
	s.want(t, 0, `1 paused schedule: acme.com`, "status")
	s.want(t, 0, `"paused_schedules": \[\s+"acme.com"`, "status", "-o", "json")

	s.want(t, 0, `^Resumed acme.com`, "schedules", "resume", "acme.com")
	s.want(t, 0, `waiting\s*$`, "status")
	s.want(t, 2, `no such schedule: "acme"`, "schedules", "pause", "acme")
	s.want(t, 2, `received 2; usage: catga schedules pause NAME`, "schedules", "pause", "acme", "com")
}
