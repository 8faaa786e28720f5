package headers

import (
	"reflect"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestJoin(t *testing.T) {
	h, err := Join(nats.Header{"Color": {"red"}, "traceparent": {"mine"}}, nats.Header{"traceparent": {"x"}, "baggage": {"y"}}, "Catga-Id", "7")
	want := nats.Header{"Color": {"red"}, "traceparent": {"mine"}, "baggage": {"y"}, "Catga-Id": {"7"}}
	if err != nil || !reflect.DeepEqual(h, want) {
		t.Errorf("%v, %v, want %v", h, err, want)
	}
	if got := OfUser(h); len(got) != 3 || got["Catga-Id"] != nil {
		t.Errorf("a handler gets %v", got)
	}
	for name, want := range map[string]string{
		"nats-msg-id": "reserved", "CATGA-Key": "reserved", "content-type": "reserved", "a b": "invalid", "": "invalid",
	} {
		if _, err := Join(nats.Header{name: {"x"}}, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want that it is %s", name, err, want)
		}
	}
}

func TestCheckStored(t *testing.T) {
	for value, ok := range map[string]bool{"Nats-Msg-Id": true, "Nats-Schedule,Nats-Schedule-Target": false} {
		if err := CheckStored(nats.Header{"X": {value}}, "id", "key"); (err == nil) != ok {
			t.Errorf("%q: %v", value, err)
		}
	}
	for _, text := range []string{" x", "x\n", "a\rb"} {
		if CheckStored(nil, text) == nil {
			t.Errorf("%q can be an ID", text)
		}
	}
}
