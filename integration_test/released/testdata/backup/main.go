// Command backup backs up the standalone server in its first argument into the directory in its second.
package main

import (
	"context"
	"log"
	"os"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
)

func main() {
	ctx := context.Background()
	srv, err := embedded.Start(ctx, embedded.Config{Dir: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	if err := admin.Backup(ctx, srv, os.Args[2]); err != nil {
		log.Fatal(err)
	}
}
