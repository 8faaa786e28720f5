package admin_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
)

// A backup moves the streams of one server to another one.
func Example() {
	ctx := context.Background()
	root, err := os.MkdirTemp("", "example-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(root)
	old, err := embedded.Start(ctx, embedded.Config{Dir: filepath.Join(root, "old")})
	if err != nil {
		log.Fatal(err)
	}
	defer old.Close()
	js, err := jetstream.New(old.Conn())
	if err != nil {
		log.Fatal(err)
	}
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS"}); err != nil {
		log.Fatal(err)
	}
	if err := admin.Backup(ctx, old, filepath.Join(root, "backup")); err != nil {
		log.Fatal(err)
	}

	fresh, err := embedded.Start(ctx, embedded.Config{Dir: filepath.Join(root, "fresh")})
	if err != nil {
		log.Fatal(err)
	}
	defer fresh.Close()
	if err := admin.Restore(ctx, fresh, filepath.Join(root, "backup")); err != nil {
		log.Fatal(err)
	}
	if js, err = jetstream.New(fresh.Conn()); err != nil {
		log.Fatal(err)
	}
	for name := range js.StreamNames(ctx).Name() {
		fmt.Println(name)
	}
	// Output: ORDERS
}

// On three machines: m3 is lost, and another machine has taken its place.
func ExampleRemove() {
	var srv *embedded.Server // one of the three
	if err := admin.Remove(context.Background(), srv, "m3"); err != nil {
		log.Fatal(err)
	}
}

// Every copy of the service makes this call, and one of them takes the backups.
func ExampleBackupEvery() {
	var node *cluster.Node // before Join
	if err := admin.BackupEvery(node, admin.BackupConfig{Dir: "/backups", Every: 6 * time.Hour, Keep: 8}); err != nil {
		log.Fatal(err)
	}
}
