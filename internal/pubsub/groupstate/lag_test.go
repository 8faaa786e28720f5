package groupstate

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestEventThatIsGoneAfterItWasCountedHasNoAge(t *testing.T) {
	js, err := jetstream.New(natstest.Memory(t).Dial(t))
	if err != nil {
		t.Fatal(err)
	}
	s := Store{JS: js, Names: "shop"}
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: s.Names.Stream(wire.Events), Storage: jetstream.MemoryStorage}); err != nil {
		t.Fatal(err)
	}
	var l Lag
	err = s.measureLag(t.Context(), "billing", &Position{Pattern: "paid"}, Bounds{Last: 1}, Count{Through: 1, Events: 1}, &l)
	if err != nil || l.Events != 1 || time.Since(l.Oldest) > time.Minute {
		t.Errorf("got %+v and %v", l, err)
	}
}
