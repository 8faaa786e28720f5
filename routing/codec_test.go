package routing

import (
	"fmt"
	"log/slog"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/catga/catga-go/kvregistry"
)

type frame []byte

type upper struct{}

func (upper) ContentType() string { return "text/x-upper" }
func (upper) Marshal(v any) ([]byte, error) {
	return []byte(strings.ToUpper(fmt.Sprint(v))), nil
}

func (upper) Unmarshal(data []byte, v any) error {
	*v.(*string) = strings.ToLower(string(data))
	return nil
}

func TestCodecsRoundTrip(t *testing.T) {
	type order struct{ ID int }
	text := "abc"
	u := &url.URL{Scheme: "nats", Host: "example"}
	for _, c := range []struct {
		name     string
		own      Codec
		in, want any
		wire     string
		typ      string
	}{
		{"json is the default", nil, order{7}, order{7}, `{"ID":7}`, "application/json"},
		{"bytes", Bytes, []byte("x"), []byte("x"), "x", "application/octet-stream"},
		{"pointer to bytes", Bytes, &[]byte{'x'}, []byte("x"), "x", "application/octet-stream"},
		{"a type made of bytes", Bytes, frame("x"), frame("x"), "x", "application/octet-stream"},
		{"binary marshaler", Bytes, u, *u, "nats://example", "application/octet-stream"},
		{"codec of the config", upper{}, text, text, "ABC", "text/x-upper"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := router(t, c.own)
			raw, err := r.encodeWith(r.cfg.Codec, "k", c.in)
			if err != nil {
				t.Fatal(err)
			}
			if string(raw.Data) != c.wire || raw.ContentType != c.typ || raw.Name != "k" {
				t.Fatalf("encoded as %+v", raw)
			}
			out := reflect.New(reflect.TypeOf(c.want))
			if err := r.Decode(raw, out.Interface()); err != nil {
				t.Fatal(err)
			}
			if got := out.Elem().Interface(); !reflect.DeepEqual(got, c.want) {
				t.Fatalf("decoded %v, want %v", got, c.want)
			}
		})
	}
}

func TestCodecIsChosenByTheContentType(t *testing.T) {
	var s string
	for _, typ := range []string{"", "application/json", "application/json; charset=utf-8", "Application/JSON"} {
		if err := router(t, Bytes).Decode(Raw{Name: "k", ContentType: typ, Data: []byte(`"x"`)}, &s); err != nil || s != "x" {
			t.Errorf("%q: %q, %v", typ, s, err)
		}
	}
	var b []byte
	if err := router(t, nil).Decode(Raw{Name: "k", ContentType: "application/octet-stream", Data: []byte("raw")}, &b); err != nil || string(b) != "raw" {
		t.Error(string(b), err)
	}
}

func TestBodyThatCannotBeDecoded(t *testing.T) {
	var v struct{ N int }
	for _, c := range []struct {
		raw  Raw
		into any
		says string
	}{
		{Raw{Name: "order.place", Data: []byte(`{"N":`)}, &v, "decode order.place into a *struct { N int }: unexpected end of JSON input"},
		{Raw{Name: "k", Data: []byte(`{"N":"x"}`)}, &v, "cannot unmarshal string"},
		{Raw{Name: "k"}, &v, "unexpected end"},
		{Raw{Name: "k", ContentType: "application/protobuf"}, &v, `no codec for content type "application/protobuf": this node reads application/json, application/octet-stream`},
		{Raw{Name: "k", ContentType: ";;"}, &v, "content type"},
		{Raw{Name: "k", ContentType: Bytes.ContentType()}, &v, "neither a pointer to a byte slice"},
	} {
		if err := router(t, nil).Decode(c.raw, c.into); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%+v: %v", c.raw, err)
		}
	}
	if _, err := router(t, nil).encodeWith(JSON, "k", make(chan int)); err == nil || !strings.Contains(err.Error(), "encode k as application/json") {
		t.Error(err)
	}
	if _, err := router(t, Bytes).encodeWith(Bytes, "k", 7); err == nil {
		t.Error("Bytes encoded an int")
	}
}

// FuzzDecode: a body of another program is an error, and nothing worse.
func FuzzDecode(f *testing.F) {
	f.Add("", []byte(`{"A":1}`))
	f.Add("application/json; charset", []byte(`[`))
	f.Add("application/octet-stream", []byte("x"))
	f.Add("a/b; c=\"", []byte(nil))
	f.Fuzz(func(t *testing.T, typ string, data []byte) {
		r := router(t, nil)
		for _, into := range []any{new(map[string]any), new([]byte), new(url.URL)} {
			_ = r.Decode(Raw{Name: "k", ContentType: typ, Data: data}, into)
		}
	})
}

func router(t *testing.T, c Codec) *Router {
	t.Helper()
	r, err := New(nil, Config{Cluster: "c", Node: "n", Mail: kvregistry.MailKeep, Codec: c, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return r
}
