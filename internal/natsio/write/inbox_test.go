package write

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func TestDecodeAck(t *testing.T) {
	for data, want := range map[string]jetstream.PubAck{
		`{"stream":"S","seq":7}`:                   {Stream: "S", Sequence: 7},
		`{"stream":"S","seq":7,"duplicate": true}`: {Stream: "S", Sequence: 7, Duplicate: true},
		`{"stream":"S","domain":"hub","seq":7}`:    {Stream: "S", Sequence: 7, Domain: "hub"},
		`{"stream":"\u003cS","seq":7}`:             {Stream: "<S", Sequence: 7},
	} {
		if ack, err := decodeAck(&nats.Msg{Data: []byte(data)}); err != nil || *ack != want {
			t.Errorf("%s: got %+v, %v", data, ack, err)
		}
	}
	for _, data := range []string{``, `{"stream":"","seq":7}`, `{"stream":"S","seq":7`, `{"error":{"code":503},"stream":"S","seq":0}`} {
		if ack, err := decodeAck(&nats.Msg{Data: []byte(data)}); err == nil {
			t.Errorf("%s: got %+v", data, ack)
		}
	}
}
