package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/catga/catga-go/cluster"
)

// One node at a time sends the bills. When it leaves, another one goes on.
func ExampleLead() {
	d := newDemo()
	defer d.end()
	leads := make(chan string)
	for _, id := range []string{"n1", "n2"} {
		d.join(id, func(n *cluster.Node) {
			cluster.Lead(n, "billing", func(ctx context.Context, t cluster.Term) error {
				leads <- n.ID()
				<-ctx.Done()
				return nil
			})
		})
	}
	first := <-leads
	for _, n := range d.nodes {
		if n.ID() == first {
			if err := n.Leave(d.ctx); err != nil {
				panic(err)
			}
		}
	}
	fmt.Println("another one leads:", <-leads != first)
	// Output: another one leads: true
}

func ExampleNode_Lock() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	err := n.Lock(d.ctx, "migration", func(ctx context.Context, t cluster.Term) error {
		fmt.Println("migrating, and nobody else does")
		return nil
	})
	fmt.Println(err)
	// Output:
	// migrating, and nobody else does
	// <nil>
}

// The report is made only if nobody makes it at this moment.
func ExampleWaitAtMost() {
	d := newDemo()
	defer d.end()
	n1, n2 := d.join("n1", nil), d.join("n2", nil)
	err := n1.Lock(d.ctx, "report", func(ctx context.Context, _ cluster.Term) error {
		fmt.Println("n1 makes the report, however long that takes")
		err := n2.Lock(ctx, "report", func(context.Context, cluster.Term) error { return nil }, cluster.WaitAtMost(0))
		fmt.Println("n2 does not wait:", errors.Is(err, cluster.ErrLocked))
		return nil
	}, cluster.WaitAtMost(300*time.Millisecond))
	fmt.Println(err)
	// Output:
	// n1 makes the report, however long that takes
	// n2 does not wait: true
	// <nil>
}

// Two at a time may ask a slow partner.
func ExamplePlaces() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	ask := func(ctx context.Context, then func()) error {
		return n.Lock(ctx, "partner", func(context.Context, cluster.Term) error { then(); return nil }, cluster.Places(2))
	}
	_ = ask(d.ctx, func() {
		_ = ask(d.ctx, func() {
			ctx, cancel := context.WithTimeout(d.ctx, 100*time.Millisecond)
			defer cancel()
			err := ask(ctx, func() { fmt.Println("three at a time") })
			fmt.Println("the third one waits:", errors.Is(err, context.DeadlineExceeded))
		})
	})
	// Output: the third one waits: true
}

func ExampleNode_Holder() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	_ = n.Lock(d.ctx, "migration", func(ctx context.Context, t cluster.Term) error {
		h, err := n.Holder(ctx, "migration")
		fmt.Println(h.Node, h.Fence == t.Fence(), err)
		return nil
	})
	h, err := n.Holder(d.ctx, "migration")
	fmt.Printf("%q %v\n", h.Node, err)
	// Output:
	// n1 true <nil>
	// "" <nil>
}

func ExampleNode_Holders() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", nil)
	_ = n.Lock(d.ctx, "migration", func(ctx context.Context, _ cluster.Term) error {
		all, err := n.Holders(ctx)
		for _, h := range all {
			fmt.Println(h.Name, "is with", h.Node, err)
		}
		return nil
	})
	// Output: migration is with n1 <nil>
}

func ExampleNode_WatchHolder() {
	d := newDemo()
	defer d.end()
	n := d.join("n1", func(n *cluster.Node) {
		cluster.Lead(n, "billing", func(ctx context.Context, _ cluster.Term) error { <-ctx.Done(); return nil })
	})
	for h := range n.WatchHolder(d.ctx, "billing") {
		if h.Node != "" {
			fmt.Println(h.Node, "leads")
			break
		}
	}
	// Output: n1 leads
}
