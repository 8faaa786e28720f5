package failover_test

import (
	"context"
	"fmt"
	"log"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/failover"
)

func ExampleSetElectionTimeout() {
	if err := failover.SetElectionTimeout(failover.RecommendedElectionTimeout); err != nil {
		log.Print(err) // With errors.ErrUnsupported, the servers work, and fail over more slowly.
	}
	srv, err := embedded.Start(context.Background(), embedded.Config{}) // In production, set Dir and Cluster.
	if err != nil {
		log.Fatal(err)
	}
	defer srv.Close()

	fmt.Println(failover.SetElectionTimeout(2 * failover.RecommendedElectionTimeout))
	// Output:
	// failover: invalid configuration: this process has already started a NATS server: set the election timeout before the first one
}
