package cluster_test

import (
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
)

func ExampleNode_Streams() {
	d := newDemo()
	defer d.end()
	node := d.join("a", nil)

	dead, err := node.Streams().Update(d.ctx, "dead", cluster.StreamLimits{MaxAge: 90 * 24 * time.Hour})
	fmt.Println(dead.NATSName, dead.Limits.MaxAge, err)
	// Output: catga_demo_DEAD 2160h0m0s <nil>
}
