package dashboard

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/state"
)

func TestDeletedStateStoreIsReported(t *testing.T) {
	for name, use := range map[string]func(*scene, *state.Store[int]) error{
		"Get": func(s *scene, store *state.Store[int]) error {
			_, err := store.Get(s.t.Context(), "a")
			return err
		},
		"Update": func(s *scene, store *state.Store[int]) error {
			_, err := store.Update(s.t.Context(), "a", func(*int) error { return nil })
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			runScene(t, func(s *scene) {
				store, err := state.Open[int](s.t.Context(), s.handle("web-1"), "stock")
				s.must(err)
				js, err := jetstream.New(s.sender.Conn())
				s.must(err)
				stream := wire.Cluster(s.sender.Cluster()).StateBucket("stock").Stream()
				s.must(js.DeleteStream(s.t.Context(), stream))
				if use(s, store) == nil {
					s.t.Fatal("the deleted store works")
				}
				_, finding, _ := s.diagnose("stream_unavailable")
				s.wantText(finding.Title, stream+" was deleted")
				s.wait(time.Minute)
				s.wantCodes()
			})
		})
	}
}
