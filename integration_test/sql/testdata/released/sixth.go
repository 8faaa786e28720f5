//go:build sixth

package main

import (
	"context"
	"database/sql"
	"log"
	"os"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/sqltx"
)

// This file adds the inbox rows of a foreign stream, which include the time of its message.

func init() { features["sixth"] = newSixthRelease }

func newSixthRelease(ctx context.Context, node *cluster.Node, db *sqltx.DB) (enqueue func(*sql.Tx), verify func()) {
	enqueue, verifyFifth := newFifthRelease(ctx, node, db)
	before := os.Args[1] == "before"
	js := must(jetstream.New(node.Conn()))
	must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "PARCELS", Subjects: []string{"parcels"}}))
	if before {
		must(js.Publish(ctx, "parcels", []byte(`{"Order":1}`)))
	}
	once := sqltx.Once(db, func(context.Context, *sql.Tx, *cluster.Msg[shipped]) error {
		if !before {
			log.Fatal("the inbox does not recognize the message of a foreign stream")
		}
		return nil
	})
	delivered := make(chan bool, 10)
	source := cluster.Source{Stream: "PARCELS", Subject: "parcels"}
	cluster.SubscribeStream(node, "import", source, func(ctx context.Context, m *cluster.Msg[shipped]) error {
		if err := once(ctx, m); err != nil {
			return err
		}
		delivered <- true
		if before {
			select {} // The message is never acknowledged, so the next node gets it again.
		}
		return nil
	}, cluster.FromBeginning())
	awaitDelivery := func() { expect("whether the foreign message is delivered", receive(ctx, delivered), true) }
	beforeCrash = awaitDelivery
	verify = func() {
		verifyFifth()
		awaitDelivery()
	}
	return enqueue, verify
}
