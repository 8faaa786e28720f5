package groups

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/pubsub/groupstate"
)

func FuzzBatch(f *testing.F) {
	f.Add("value\xff", []byte("line\nline"))
	f.Add("", []byte("{}\n\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Fuzz(func(t *testing.T, value string, data []byte) {
		decodeBatch(data) // It must not panic.
		run := groupstate.Run{Seq: 7, Time: 8, Fence: 9, Key: value, Failures: 1, Crashes: 2}
		event := &read.Message{Subject: "a.b", Header: nats.Header{"Name": {value, "second"}}, Data: data}
		got := decodeBatch(batch{Reader: "billing", assignments: []assignment{{run, nil, true, true}, {run, event, true, false}}}.encode()).assignments
		if len(got) != 2 || got[0] != (assignment{run, nil, true, true}) || got[1].Run != run ||
			!bytes.Equal(got[1].event.Data, data) || !reflect.DeepEqual(got[1].event.Header, event.Header) {
			t.Errorf("decoded %+v", got)
		}
	})
}
