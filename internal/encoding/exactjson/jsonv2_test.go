//go:build go1.27 && goexperiment.jsonv2

package exactjson

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"testing"
)

// flags has only the streaming methods, and stores the names of the flags that are set.
type flags struct{ set map[string]bool }

func (f flags) MarshalJSONTo(e *jsontext.Encoder) error { return jsonv2.MarshalEncode(e, f.set) }

func (f *flags) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &f.set)
}

func TestStreamingMethodsOwnTheirMembers(t *testing.T) {
	type user struct{ Flags flags }
	if _, err := Marshal(user{flags{map[string]bool{"admin": true}}}, nil); err != nil {
		t.Errorf("Marshal() = %v, want nil", err)
	}

	got := mergeChange(t, `{"Flags":{"admin": true},"New":1}`, func(u *user) { clear(u.Flags.set) })
	if want := `{"Flags":{},"New":1}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestCatchAllFieldOwnsItsMembers(t *testing.T) {
	type withMap struct {
		N    int
		Rest map[string]int `json:",embed"`
	}
	type withRaw struct {
		N    int
		Rest json.RawMessage `json:",embed"`
	}
	const stored, want = `{"Rest":1,"a":2,"N":3}`, `{"N":3}`

	if got := mergeChange(t, stored, func(v *withMap) { clear(v.Rest) }); got != want {
		t.Errorf("got %s with a map, want %s", got, want)
	}
	if got := mergeChange(t, stored, func(v *withRaw) { v.Rest = nil }); got != want {
		t.Errorf("got %s with raw JSON, want %s", got, want)
	}
}

// mergeChange applies a change to a stored T, and returns the result of Merge.
func mergeChange[T any](t *testing.T, stored string, change func(*T)) string {
	t.Helper()
	var v T
	if err := Unmarshal([]byte(stored), &v); err != nil {
		t.Fatal(err)
	}

	before, _ := json.Marshal(v)
	change(&v)
	after, _ := json.Marshal(v)
	return string(Merge[T]([]byte(stored), before, after, func(string) {}))
}
