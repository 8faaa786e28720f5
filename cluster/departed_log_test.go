package cluster_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestRoutineDeletionOfAMailboxConsumerCausesNoWarning(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		p := f.join("cut")
		f.send(cluster.To("cut"), "before")
		f.pass(time.Second)
		p.link.Cut()
		f.pass(8 * time.Minute)
		f.wantConsumers(wire.Mail)

		f.send(cluster.To("cut"), "meanwhile")
		p.link.Heal()
		f.pass(time.Minute)
		p.handled.Want(f, "before", "meanwhile")
		if f.log.Count("recreated") > 0 {
			f.Errorf("got these warnings, want none about the consumer:\n%s", &f.log)
		}
	})
}

func TestLossOfAMailboxConsumerWarnsOfRedelivery(t *testing.T) {
	natstest.Heavy(t)
	runFleet(t, func(f *fleet) {
		p := f.newPod("busy")
		p.blockOn = "slow"
		f.must(p.Join(f.Context()))
		f.send(cluster.To("busy"), "slow")
		f.send(cluster.To("busy"), "handled")
		f.pass(time.Second)

		js, _ := jetstream.New(f.server.Conn())
		f.must(js.DeleteConsumer(f.Context(), wire.Cluster("shop").Stream(wire.Mail), wire.ClassicNaming.NodeConsumer("busy")))
		f.log.Await(f, "recent messages may be redelivered")
	})
}
