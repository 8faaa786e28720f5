package dashboard

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/capacity"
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

func TestFixOfAnOverbookedDiskRemovesTheFinding(t *testing.T) {
	s := &State{Time: time.Now(), evidence: &evidence{}, Nodes: map[string]Node{"a": {State: "online"}}}
	storage := &s.evidence.outlook
	storage.disk = 768 << 20
	storage.limited = []capacity.Stream{{Name: "work", MaxBytes: 1 << 30}, {Name: "keys", MaxBytes: 1 << 30}, {Name: "locks", MaxBytes: 1 << 20}}
	if s.Complete(0); codes(s) != codeDiskOverbooked || s.Findings[0].Role != roleRisk {
		t.Fatalf("got %+v", s.Findings)
	}
	for command := range strings.Lines(s.Findings[0].fix) {
		var name string
		var maxBytes int64
		if _, err := fmt.Sscanf(command, "catga streams set %s --max-bytes %d", &name, &maxBytes); err != nil {
			continue
		}
		stream := &storage.limited[slices.IndexFunc(storage.limited, func(one capacity.Stream) bool { return one.Name == name })]
		if maxBytes > stream.MaxBytes {
			t.Errorf("%s enlarges the stream", command)
		}
		stream.MaxBytes = maxBytes
	}
	if s.Complete(0); len(s.Findings) > 0 {
		t.Errorf("after the fix: %+v", s.Findings)
	}
}
