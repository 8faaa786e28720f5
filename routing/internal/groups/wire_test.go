package groups

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/events"
	"github.com/catga/catga-go/internal/streams"
)

func FuzzAssignment(f *testing.F) {
	f.Add("value\xff", []byte("line\nline"))
	f.Add("", []byte("{}\n\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Fuzz(func(t *testing.T, value string, data []byte) {
		decodeAssignment(data) // It must not panic.
		event := &streams.Message{Subject: "a.b", Header: nats.Header{"Name": {value, "second"}}, Data: data}
		want := assignment{Reader: "billing", Run: events.Run{Seq: 7}, event: event}
		got := decodeAssignment(want.encode())
		if got.Run != want.Run || got.event == nil || !bytes.Equal(got.event.Data, data) || !reflect.DeepEqual(got.event.Header, event.Header) {
			t.Errorf("decoded %+v, want %+v", got, want)
		}
	})
}
