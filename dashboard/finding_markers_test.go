package dashboard

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/state"
)

func TestStoreWithDeleteMarkersIsReported(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		ctx := s.t.Context()
		_, err := state.Open[string](ctx, s.sender, "sessions")
		s.must(err)
		js, _ := jetstream.New(s.sender.Conn())
		stream, err := js.Stream(ctx, wire.Cluster(s.sender.Cluster()).StateBucket("sessions").Stream())
		s.must(err)
		cfg := stream.CachedInfo().Config
		setMarkers := func(ttl time.Duration) {
			cfg.AllowMsgTTL = true
			cfg.SubjectDeleteMarkerTTL = ttl
			_, err := js.UpdateStream(ctx, cfg)
			s.must(err)
			s.wait(time.Minute)
		}

		setMarkers(time.Minute)
		check, finding, _ := s.diagnose(codeStoreMarkers)
		s.wantText(finding.Title, cfg.Name)
		s.wantText(check.Fix, "--subject-del-markers-ttl=0s")

		setMarkers(0)
		s.wantCodes()
	})
}
