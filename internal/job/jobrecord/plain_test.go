package jobrecord

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// newPlainRecords returns the two records of a plain job that has text in every string.
func newPlainRecords(t testing.TB, text string, result []byte) (waiting, done *Record) {
	t.Helper()
	now := time.UnixMilli(1e12)
	input := Input{Body: &Body{Text: text}, Route: &Route{To: "work", From: text, Header: nats.Header{"a": {"b"}, text: {text}}}}
	waiting, err := Apply(&Record{}, Start{ID: text, Kind: text, Incarnation: text, Digest: text, Input: input}, now)
	if err != nil {
		t.Fatal(err)
	}
	first := Delivery{ID: text, Kind: text, Incarnation: text, Attempt: 1}
	begin := Begin{Delivery: first, Run: "r", NewIncarnation: text, Node: text, Retention: time.Duration(len(text) - 1)}
	if done, err = Apply(waiting, Sequence{begin, Save{Run: "r", Then: Finish{Result: result}}}, now); err != nil {
		t.Fatal(err)
	}
	return waiting, done
}

// A new field that every job has would silently turn the direct codec off.
func TestPlainJobsNeedNoReflection(t *testing.T) {
	waiting, done := newPlainRecords(t, `{"name":"Zoë"}`, json.RawMessage("1"))
	data, _ := Encode(waiting)
	if !waiting.isPlain() || !done.isPlain() || !decodePlain(append(data, "  "...), &Record{}) {
		t.Errorf("these records are not plain:\n%+v\n%+v", waiting, done)
	}
	if n := reflect.TypeFor[Body]().NumField(); n != 3 {
		t.Errorf("Body has %d fields: update isPlain", n)
	}
}

func FuzzPlainCodec(f *testing.F) {
	for _, text := range []string{"", "a", `{"a":"b\\c"}`, "<é>\n", `\`, "\u2028", "\x7f", "\xff"} {
		waiting, _ := newPlainRecords(f, text, nil)
		data, _ := encodeAny(waiting)
		f.Add(text, data)
		f.Add(text, data[:len(data)-1])
		f.Add(text, bytes.Replace(data, []byte(`"created":`), []byte(`"created":0`), 1))
	}
	f.Fuzz(func(t *testing.T, text string, data []byte) {
		waiting, done := newPlainRecords(t, text, data)
		for _, r := range []*Record{waiting, done, decodeBothWays(t, data)} {
			got, gotErr := Encode(r)
			want, wantErr := encodeAny(r)
			if (gotErr == nil) != (wantErr == nil) || gotErr == nil && !bytes.Equal(got, want) {
				t.Fatalf("got %s, %v\nwant %s, %v", got, gotErr, want, wantErr)
			}
			decodeBothWays(t, want)
		}
	})
}

func decodeBothWays(t *testing.T, data []byte) *Record {
	t.Helper()
	got, gotErr := Decode(data)
	want, wantErr := decodeAny(data)
	if len(got.Steps)+len(want.Steps) == 0 {
		got.Steps = want.Steps
	}
	if (gotErr == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
		t.Fatalf("%s:\ngot %+v, %v\nwant %+v, %v", data, got, gotErr, want, wantErr)
	}
	return &want
}
