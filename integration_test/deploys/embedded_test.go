//go:build long

package deploys_test

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

var embeddedDeploys = flag.Int("deploys", 3, "the number of rolling deploys of embedded servers")

// maxEmbeddedDelay allows for elections, and is less than the ack deadline.
const maxEmbeddedDelay = 12 * time.Second

// Each process takes its server with it, so every departure is followed by elections.
func TestDeploysOfEmbeddedServersRepeatNothing(t *testing.T) {
	specs := newEmbeddedSpecs(t)
	book := newLedger(maxEmbeddedDelay)
	f := newFleet(t, book)

	var ids, urls []string
	for _, spec := range specs {
		f.launch(spec)
		ids = append(ids, spec.ID)
		urls = append(urls, "nats://"+spec.Server.Addr)
	}
	f.awaitJoins()

	sender := joinSender(t, strings.Join(urls, ","))
	natstest.Eventually(t, "the sender sees all nodes", func() bool { return len(sender.Members()) == len(ids)+1 })

	paths := listPaths(sender, ids)
	paths["long handlers"] = path{send: func(ctx context.Context, i item) error { return sender.Send(ctx, cluster.Any(), export(i)) }}
	stopLoad := startLoad(t, paths, 3*sendInterval, book)
	defer stopLoad()

	for deploy := 1; deploy <= *embeddedDeploys; deploy++ {
		time.Sleep(2 * napTime) // All processes get work, and jobs wake up.
		for _, spec := range specs {
			f.replace(deploy, spec)
		}
	}

	stopLoad()
	time.Sleep(redeliveryTime) // No event says that a message will not run again.
	book.check(t)

	for _, spec := range specs { // A process reports its alarms when it exits.
		f.replace(*embeddedDeploys+1, spec)
	}
}

func newEmbeddedSpecs(t *testing.T) (specs []serviceSpec) {
	t.Helper()
	dir := t.TempDir()
	addrs := natstest.Addrs(t, 3)
	routes := natstest.Addrs(t, 3)

	var peers []string
	for i, route := range routes {
		peers = append(peers, fmt.Sprintf("n%d=%s", i, route))
	}
	for i, route := range routes {
		id := fmt.Sprint("n", i)
		server := &serverSpec{Dir: filepath.Join(dir, id), Addr: addrs[i], Route: route, Peers: peers}
		specs = append(specs, serviceSpec{ID: id, Server: server})
	}
	return specs
}
