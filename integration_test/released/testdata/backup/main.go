// Command backup backs up the standalone server in its first argument into the directory in its second.
//
// The older releases omit a scheduled message that becomes due while they copy its stream, so the command repeats the
// backup until no stream has changed during it.
package main

import (
	"context"
	"log"
	"maps"
	"os"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
)

func main() {
	ctx, dir := context.Background(), os.Args[2]
	srv, err := embedded.Start(ctx, embedded.Config{Dir: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	js, err := jetstream.New(srv.Conn())
	if err != nil {
		log.Fatal(err)
	}
	for {
		before := lastSequences(ctx, js)
		if err := admin.Backup(ctx, srv, dir); err != nil {
			log.Fatal(err)
		}
		if maps.Equal(before, lastSequences(ctx, js)) {
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			log.Fatal(err)
		}
	}
}

func lastSequences(ctx context.Context, js jetstream.JetStream) map[string]uint64 {
	sequences := map[string]uint64{}
	streams := js.ListStreams(ctx)
	for info := range streams.Info() {
		sequences[info.Config.Name] = info.State.LastSeq
	}
	if err := streams.Err(); err != nil {
		log.Fatal(err)
	}
	return sequences
}
