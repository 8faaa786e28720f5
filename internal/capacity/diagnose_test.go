package capacity

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestServerThatHasStoppedJetStreamIsRecognized(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		mem := natstest.Memory(t)
		s := mem.Server
		synctest.Wait() // A goroutine of the server notes at its start whether JetStream is enabled.
		const reports = "$SYS.REQ.ACCOUNT.$G.JSZ"
		if err := s.SystemAccount().AddServiceExport(reports, nil); err != nil {
			t.Fatal(err)
		}
		if err := s.GlobalAccount().AddServiceImport(s.SystemAccount(), wire.PingReplicasSubject, reports); err != nil {
			t.Fatal(err)
		}
		if err := s.DisableJetStream(); err != nil {
			t.Fatal(err)
		}
		d := &diagnosis{nc: mem.Dial(t)}
		d.stopped = map[string]bool{}
		ctx, cancel := context.WithTimeout(t.Context(), diagnosisTimeout)
		defer cancel()
		d.askReplicas(ctx)
		if !d.stopped[s.Name()] {
			t.Error("the server does not count as stopped")
		}
	})
}
