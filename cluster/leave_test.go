package cluster_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestStoppingLeaderTakesNoMessagesButAnswersCalls(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		m, ctx := natstest.Memory(t), t.Context()
		leader, other := newNode(t, m, cluster.Config{Node: "leader"}), newNode(t, m, cluster.Config{Node: "other"})
		var handled [2]atomic.Int32
		for i, n := range []*cluster.Node{leader, other} {
			cluster.Handle(n, func(context.Context, *cluster.Msg[greeting]) error {
				handled[i].Add(1)
				return nil
			})
			cluster.HandleCall(n, func(context.Context, *cluster.Msg[getPrice]) (price, error) { return price{}, nil })
		}
		leads := make(chan struct{})
		cluster.Lead(leader, "billing", func(term context.Context, _ cluster.Term) error {
			close(leads)
			<-term.Done()
			time.Sleep(time.Second) // The time is fake.
			for _, to := range []cluster.Target{cluster.Any(), cluster.Any(), cluster.Key("a"), cluster.Key("b"), cluster.All()} {
				if err := leader.Send(ctx, to, greeting{}); err != nil {
					t.Error(err)
				}
			}
			time.Sleep(5 * time.Second) // A drain without leaders is over by then.
			if _, err := cluster.Call(ctx, leader, cluster.To("leader"), getPrice{}); err != nil {
				t.Error(err)
			}
			answers := 0
			for _, err := range cluster.Gather(ctx, leader, cluster.All(), getPrice{}) {
				if err == nil {
					answers++
				}
			}
			if answers != 2 {
				t.Errorf("%d nodes have answered, want 2", answers)
			}
			return nil
		})
		join(t, other)
		join(t, leader)
		<-leads
		if err := leader.Leave(ctx); err != nil {
			t.Error(err)
		}
		if own, others := handled[0].Load(), handled[1].Load(); own != 0 || others != 5 {
			t.Errorf("the leader has handled %d messages and the other node %d, want 0 and 5", own, others)
		}
	})
}

func TestStoppingLeaderFinishesItsRoundWithoutOtherNodes(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
		defer cancel()
		n := newNode(t, natstest.Memory(t), cluster.Config{Node: "leader"})
		leads, handled := make(chan struct{}), make(chan struct{})
		cluster.Handle(n, func(context.Context, *cluster.Msg[greeting]) error {
			time.Sleep(3 * time.Second) // The time is fake.
			close(handled)
			return nil
		})
		cluster.Lead(n, "billing", func(term context.Context, _ cluster.Term) error {
			close(leads)
			<-term.Done()
			time.Sleep(100 * time.Millisecond)
			err := n.Send(ctx, cluster.Any(), greeting{})
			select {
			case <-handled:
			case <-ctx.Done():
				t.Error("the message was not handled:", err)
			}
			return err
		})
		join(t, n)
		<-leads
		if err := n.Leave(ctx); err != nil {
			t.Error(err)
		}
	})
}
