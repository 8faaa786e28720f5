package exactjson

import (
	"encoding/json"
	"reflect"
	"testing"
)

// The tag options depend on the version of Go, so the test asks encoding/json which members it decodes.
func TestKnownMembersAreThoseThatGetDecoded(t *testing.T) {
	type access struct{ Admin any }
	type tagged struct {
		Access  access              `json:",embed"`
		Pointer *struct{ Deep any } `json:",embed,omitempty"`
		Named   struct{ Inner any } `json:"named,embed"`
		Strict  any                 `json:"strict,case:strict"`
		Loose   any                 `json:"loose_name,case:ignore"`
	}

	for _, member := range []string{
		`"Admin":1`, `"Access":{"Admin":1}`, `"Deep":1`, `"Pointer":{}`, `"Inner":1`, `"named":{"Inner":1}`,
		`"strict":1`, `"STRICT":1`, `"LOOSE_NAME":1`, `"looseName":1`,
	} {
		stored := []byte("{" + member + "}")
		var v tagged
		if err := json.Unmarshal(stored, &v); err != nil {
			t.Fatal(err)
		}

		isKnown := true
		reportUnknown(reflect.TypeFor[tagged](), "", stored, func(string) { isKnown = false })
		if isDecoded := !reflect.ValueOf(v).IsZero(); isKnown != isDecoded {
			t.Errorf("%s: known = %v, want %v", member, isKnown, isDecoded)
		}
	}
}

// With Go 1.27, the members of such a field are those of the outer object.
func TestClearedEmbedFieldStaysCleared(t *testing.T) {
	type access struct {
		Admin bool `json:",omitempty"`
	}
	wantCleared(t, &struct {
		Access access `json:",embed"`
	}{access{Admin: true}})
	wantCleared(t, &struct {
		Rest map[string]int `json:",embed"`
	}{map[string]int{"Rest": 1, "a": 2}})
	wantCleared(t, &struct {
		Rest json.RawMessage `json:",embed,omitempty"`
	}{json.RawMessage(`{"a":2}`)})
}

// wantCleared checks that an update from v to the zero value is stored, although JSON with spaces needs a merge.
func wantCleared[T any](t *testing.T, v *T) {
	t.Helper()
	stored, _ := json.MarshalIndent(v, "", " ")
	before, _ := json.Marshal(v)
	after, _ := json.Marshal(new(T))
	if got := Merge[T](stored, before, after, func(string) {}); string(got) != string(after) {
		t.Errorf("Merge(%s) = %s, want %s", before, got, after)
	}
}

type appended struct{ text string }

func (a appended) AppendText(b []byte) ([]byte, error) { return append(b, a.text...), nil }

func TestMarshalAcceptsTheMethodsThatGetCalled(t *testing.T) {
	data, _ := json.Marshal(appended{"x"}) //nolint:staticcheck // Go 1.27 calls AppendText.
	isCalled := string(data) == `"x"`
	if _, err := Marshal(appended{"x"}, nil); (err == nil) != isCalled {
		t.Errorf("Marshal() = %v for a value that encoding/json encodes as %s", err, data)
	}
}
