package jsonshape

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"testing"
	"time"
)

func TestShapesOfSignals(t *testing.T) {
	type base struct {
		By string
		OK string `json:"ok"`
	}
	type approval struct {
		*base
		OK      bool `json:"ok,omitempty"`
		Amounts []float64
		At      time.Time
		Extra   map[string]int
		Big     int64 `json:",string"`
		Secret  int   `json:"-"`
	}
	type loop []loop
	for want, value := range map[string]any{
		``:   json.RawMessage{},
		`0`:  new(int64),
		`""`: netip.Addr{},
		`{"Amounts":[0],"At":"2030-01-31T15:04:05Z","Big":null,"By":"","Extra":{},"ok":false}`: approval{base: &base{}},
		`[[[[[[[null]]]]]]]`: loop{},
	} {
		if got := Describe(reflect.TypeOf(value)); got != want {
			t.Errorf("%T has the shape %s, want %s", value, got, want)
		}
	}
}
