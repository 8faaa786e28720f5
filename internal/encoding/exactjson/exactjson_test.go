package exactjson

import (
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/catga/catga-go/internal/outcome"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type (
	private struct{ cents int }
	base    struct{ ID int }
	other   struct{ ID int }
	label   struct{ text string }

	// pointerMarshaler is encoded by its method only where it is addressable.
	pointerMarshaler struct{ n int }
)

func (l label) MarshalText() ([]byte, error)             { return []byte(l.text), nil }
func (p *pointerMarshaler) MarshalJSON() ([]byte, error) { return json.Marshal(p.n) }

func nested(depth int) (v any) {
	for range depth {
		v = []any{v}
	}
	return v
}

func TestMarshalRefusesWhatWouldChange(t *testing.T) {
	for name, c := range map[string]struct {
		value   any
		says    string
		invalid bool
	}{
		"string":             {struct{ S []string }{[]string{"caf\xe9"}}, "UTF-8", true},
		"map key":            {map[string]int{"\xff": 1}, "UTF-8", true},
		"text marshaler":     {label{"\xff"}, "UTF-8", true},
		"nesting":            {nested(maxDepth + 1), "nested", true},
		"unexported":         {private{1}, "private has no exported fields", false},
		"nested unexported":  {map[string]any{"a": []*private{{1}}}, "no exported fields", false},
		"error":              {struct{ Err error }{errors.New("x")}, "no exported fields", false},
		"unreachable method": {map[string]pointerMarshaler{"a": {1}}, "no exported fields", false},
		"NaN":                {math.NaN(), "NaN", false},
	} {
		_, err := Marshal(c.value, nil)
		if err == nil || !strings.Contains(err.Error(), c.says) || (outcome.HTTPStatus(err) == http.StatusBadRequest) != c.invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := MarshalReadable(struct{ S interface{ String() string } }{time.Second}, nil); err == nil {
		t.Error("a value that cannot be decoded is accepted")
	}
}

func TestMarshalAcceptsOrdinaryValues(t *testing.T) {
	for _, v := range []any{
		nil,
		struct{}{},
		private{},
		"\ufffd",
		[]byte{0xff},
		time.Now(), netip.MustParseAddr("127.0.0.1"), nested(maxDepth),
		strings.Repeat(`\"[`, 3*maxDepth),
		[]pointerMarshaler{{1}},
		map[string]struct{}{"a": {}},
		&struct {
			sync.Mutex
			*base
			Secret string `json:"-"`
		}{Secret: "\xff"},
	} {
		got, err := Marshal(v, func(field string) { t.Errorf("%T: %s is reported", v, field) })
		if want, _ := json.Marshal(v); err != nil || string(got) != string(want) {
			t.Errorf("%T: %.50s, %v", v, got, err)
		}
	}
}

func TestMarshalIgnoresLocks(t *testing.T) {
	v := &struct {
		Name string
		mu   sync.Mutex
	}{}
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, err := Marshal(v, func(field string) { t.Errorf("%s was read", field) }); err != nil {
		t.Error(err)
	}
}

func TestMarshalReportsSkippedFields(t *testing.T) {
	type mixed struct {
		Name  string
		cents int
	}
	type ambiguous struct {
		base
		other
		Name string
	}
	type stamped struct {
		time.Time
		Name string
	}
	for want, v := range map[string]any{
		"exactjson.mixed.cents":  mixed{"ann", 1},
		"exactjson.ambiguous.ID": ambiguous{base: base{1}},
		"exactjson.stamped.Name": stamped{time.Now(), "ann"},
	} {
		var got []string
		if _, err := Marshal(v, func(field string) { got = append(got, field) }); err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("%q, %v, want %s", got, err, want)
		}
	}
}

func TestUnmarshalKeepsNumbersExact(t *testing.T) {
	type holder struct {
		Any    any
		List   []any
		ByName map[string]struct{ V any }
		Number json.Number
	}
	for text, want := range map[string]any{
		"42": 42.0, "-0": 0.0, "0.30000000000000004": 0.30000000000000004, "1e300": 1e300, "1000000000000000000": 1e18,
		"9007199254740992": float64(1 << 53), "9007199254740993": int64(1<<53 + 1), "100000000000000000000": 1e20,
		"1970670598291982300": int64(1970670598291982300), "1970670598291982336": int64(1970670598291982336),
		"-9223372036854775808": int64(math.MinInt64), "9223372036854775807": int64(math.MaxInt64),
		"18446744073709551615": uint64(math.MaxUint64), "123456789012345678901": json.Number("123456789012345678901"),
		"0.1234567890123456789": json.Number("0.1234567890123456789"),
	} {
		data := strings.ReplaceAll(`{"Any":{"n":#},"List":[#,1],"ByName":{"a":{"V":#}},"Number":#}`, "#", text)
		var got holder
		err := Unmarshal([]byte(data), &got)
		if all := (holder{map[string]any{"n": want}, []any{want, 1.0}, map[string]struct{ V any }{"a": {want}}, json.Number(text)}); err != nil || !reflect.DeepEqual(got, all) {
			t.Errorf("%s: %#v, %v", text, got, err)
		}
	}
	if err := Unmarshal([]byte("9007199254740993 x"), new(any)); err == nil {
		t.Error("trailing data is accepted")
	}
}

// migrated reads a legacy member into its current field.
type migrated struct{ Cents int }

func (m *migrated) UnmarshalJSON(data []byte) error {
	var v struct{ Cents, Euros int }
	err := json.Unmarshal(data, &v)
	m.Cents = v.Cents + 100*v.Euros
	return err
}

func TestMerge(t *testing.T) {
	type item struct{ N int }
	type cart struct {
		Count  int             `json:",omitempty"`
		Name   string          `json:",omitempty"`
		Main   *item           `json:",omitempty"`
		Extra  item            `json:",omitzero"`
		Items  []item          `json:",omitempty"`
		ByName map[string]item `json:",omitempty"`
		Total  *migrated       `json:",omitempty"`
	}
	count := func(c *cart) { c.Count++ }
	for _, c := range []struct {
		stored        string
		change        func(*cart)
		want, dropped string
	}{
		{`{"Count":1,"New":18446744073709551615}`, count, `{"Count":2,"New":18446744073709551615}`, ""},
		{`{"count":1}`, count, `{"Count":2}`, ""},
		{`{"Count":-1}`, count, `{}`, ""},
		{"{\"Name\":\"caf\xe9\"}", count, "{\"Count\":1,\"Name\":\"caf\xe9\"}", ""},
		{`{"Main":{"N":1,"New":2}}`, func(c *cart) { c.Main.N++ }, `{"Main":{"N":2,"New":2}}`, ""},
		{`{"Main":{"N":1,"New":2}}`, func(c *cart) { c.Main = nil }, `{}`, ""},
		{`{"Extra":{"N":0,"New":2}}`, count, `{"Count":1,"Extra":{"New":2}}`, ""},
		{
			`{"ByName":{"a":{"N":1,"New":2},"b":{"N":1,"New":3}}}`,
			func(c *cart) { delete(c.ByName, "a"); c.ByName["b"] = item{5} },
			`{"ByName":{"b":{"N":5,"New":3}}}`, "",
		},
		{
			`{"Items":[{"N":1,"New":1},{"N":2,"New":2}]}`,
			func(c *cart) { c.Items = []item{c.Items[1], {3}, c.Items[0]} },
			`{"Items":[{"N":2,"New":2},{"N":3},{"N":1,"New":1}]}`, "",
		},
		{`{"Items":[{"N":1,"New":1},{"N":2,"New":2}]}`, func(c *cart) { c.Items = c.Items[1:] }, `{"Items":[{"N":2,"New":2}]}`, ""},
		{`{"Items":[{"N":1,"New":1}]}`, func(c *cart) { c.Items[0].N++ }, `{"Items":[{"N":2}]}`, "Items[].New"},
		{
			`{"Items":[{"N":1,"New":1},{"N":1,"New":2}]}`,
			func(c *cart) { c.Items = c.Items[1:] },
			`{"Items":[{"N":1}]}`, "Items[].NewItems[].New",
		},
		{
			`{"Items":[{"N":1,"New":1},{"N":2,"New":2}]}`,
			func(c *cart) { c.Items[0].N++; c.Items[1].N++ },
			`{"Items":[{"N":2},{"N":3}]}`, "Items[].NewItems[].New",
		},
		{
			`{"ByName":{"a":{"N":1,"New":2}}}`,
			func(c *cart) { c.ByName = map[string]item{"b": {2}} },
			`{"ByName":{"b":{"N":2}}}`, "ByName[].New",
		},
		{
			`{"Main":{"N":1,"New":2},"Extra":{"N":3}}`,
			func(c *cart) { *c.Main, c.Extra = c.Extra, *c.Main },
			`{"Extra":{"N":1},"Main":{"N":3,"New":2}}`, "Main.New",
		},
		{`{"Total":{"Euros":2}}`, func(*cart) {}, `{"Total":{"Cents":200}}`, "Total.Euros"},
	} {
		var v cart
		if err := Unmarshal([]byte(c.stored), &v); err != nil {
			t.Fatal(err)
		}
		before, _ := json.Marshal(v)
		c.change(&v)
		after, _ := json.Marshal(v)
		dropped := ""
		if got := Merge[cart]([]byte(c.stored), before, after, func(path string) { dropped += path }); string(got) != c.want || dropped != c.dropped {
			t.Errorf("%s: got %s and dropped %q, want %s and %q", c.stored, got, dropped, c.want, c.dropped)
		}
	}
}
