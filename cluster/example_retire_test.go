package cluster_test

import (
	"errors"
	"fmt"

	"github.com/catga/catga-go/cluster"
)

func ExampleNode_Retire() {
	d := newDemo()
	defer d.end()
	a, b := d.join("a", nil), d.join("b", nil)

	err := a.Retire(d.ctx, "b", cluster.MailReroute)
	fmt.Println("refused while it runs:", errors.Is(err, cluster.ErrNotOffline))

	_ = b.Leave(d.ctx)
	fmt.Println(a.Retire(d.ctx, "b", cluster.MailReroute))
	// Output:
	// refused while it runs: true
	// <nil>
}
