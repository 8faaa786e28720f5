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
		ReportUnknown(reflect.TypeOf(v), stored, func(string) { isKnown = false })
		if isDecoded := !reflect.ValueOf(v).IsZero(); isKnown != isDecoded {
			t.Errorf("%s: known = %v, want %v", member, isKnown, isDecoded)
		}
	}
}
