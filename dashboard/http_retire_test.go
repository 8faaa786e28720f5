package dashboard

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// count starts a node that counts the messages that it handles.
func (s *scene) count(id string, handled *atomic.Int32) {
	s.Node(id, func(n *cluster.Node) {
		cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error {
			handled.Add(1)
			return nil
		})
	})
}

func TestRetireReroutesTheMailbox(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		var rerouted, own atomic.Int32
		s.count("mail-1", &rerouted)
		s.count("mail-2", &own)
		api := client{s.t, Handler(s.sender, Config{Authorize: allowAll, Enable: []Action{Retire}})}
		api.want(409, `POST nodes/mail-2/retire {"mail":"reroute"}`, "not offline")
		api.want(404, `POST nodes/*/retire {"mail":"reroute"}`, "no_such_node")
		s.Kill("mail-2")
		s.wait(5 * time.Second)
		s.send(3, cluster.To("mail-2"))
		s.send(1, cluster.To("mail-2"), cluster.After(20*time.Second))
		s.wantCodes("node_lost")

		api.want(400, `POST nodes/mail-2/retire {"mail":"keep"}`, "dead-letter")
		api.want(200, `POST nodes/mail-2/retire {"mail":"reroute"}`)
		if err := s.sender.Send(s.t.Context(), cluster.To("mail-2"), job{}); !errors.Is(err, cluster.ErrNoMember) {
			s.t.Errorf("a send to the retired node: %v", err)
		}
		s.wait(3 * time.Second)
		s.wantCodes()
		if rerouted.Load() != 3 || !strings.Contains(scrape(s.sender), `catga_members{state="lost"} 0`) {
			s.t.Errorf("%d messages were rerouted, and the metrics are\n%s", rerouted.Load(), scrape(s.sender))
		}
		s.wait(20 * time.Second)

		s.count("mail-2", &own)
		s.wait(time.Second)
		s.send(2, cluster.To("mail-2"))
		s.wait(time.Second)
		if rerouted.Load() != 4 || own.Load() != 2 {
			s.t.Errorf("%d messages were rerouted and %d reached the node, want 4 and 2", rerouted.Load(), own.Load())
		}
	})
}
