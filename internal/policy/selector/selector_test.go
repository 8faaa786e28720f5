package selector

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/outcome"
)

func TestSelectorChooses(t *testing.T) {
	nodes := map[string]map[string]string{
		"a":      {"zone": "a"},
		"b":      {"zone": "b", "gpu": ""},
		"canary": {"zone": "a", "canary": "yes"},
		"plain":  nil,
	}
	for expr, want := range map[string]string{
		"":                                  "a b canary plain",
		"  ":                                "a b canary plain",
		"zone":                              "a b canary",
		"!zone":                             "plain",
		"! zone":                            "plain",
		"zone=a":                            "a canary",
		"zone == a":                         "a canary",
		"zone!=a":                           "b plain",
		"zone in (a,b)":                     "a b canary",
		"zone in(a , b), !canary":           "a b",
		"zone notin (a,b)":                  "plain",
		"zone notin (a),zone":               "b",
		"zone in (a,,c)":                    "a canary",
		"gpu=":                              "b",
		"gpu in (,)":                        "b",
		"gpu=,zone=b":                       "b",
		"gpu!=":                             "a canary plain",
		"in":                                "",
		"!in":                               "a b canary plain",
		"in in (in)":                        "",
		"notin notin (in)":                  "a b canary plain",
		"zone=in":                           "",
		"zone in (notin)":                   "",
		"zone\n!=\tb ,\r\n canary in (yes)": "canary",
		"ключ/с.точкой!=значение-1_2": "a b canary plain",
	} {
		s := Parse(expr)
		if err := s.Err(); err != nil {
			t.Errorf("%q: %v", expr, err)
			continue
		}
		var got []string
		for _, id := range slices.Sorted(maps.Keys(nodes)) {
			if s.Matches(nodes[id]) {
				got = append(got, id)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q chooses %v, want %q", expr, got, want)
		}
		if again := Parse(s.String()); again.String() != s.String() || again.err != nil {
			t.Errorf("%q travels as %q and then as %q, %v", expr, s, again, again.err)
		}
	}
}

func TestBadSelector(t *testing.T) {
	for _, expr := range []string{
		"zone in a", "zone in", "zone in (a", "zone in (a b)", "zone in ()", "zone in (a=b)", "zone in (=b)", "zone in ((a))", "zone a", "zone > 3", "zone=a b", "zone===a",
		"zone=(", "!", "!zone=a", "!!zone", "zone,", ",zone", "zone,,a", "=a", ")", "é = \x01", "z\xffne", "\x7f",
	} {
		s := Parse(expr)
		if !errors.Is(s.Err(), outcome.ErrSelector) {
			t.Errorf("%q: %v", expr, s.Err())
		}
		if s.Matches(nil) {
			t.Errorf("%q chooses someone", expr)
		}
	}
	if err := Parse("a, zone in b").Err(); !strings.Contains(err.Error(), `"zone in b" does not begin with key,`) {
		t.Error(err)
	}
	long := Parse(strings.Repeat("a", maxBytes+1)).Err()
	if !errors.Is(long, outcome.ErrSelector) || !strings.Contains(long.Error(), "has 1025 bytes, 1024 at most") {
		t.Error(long)
	}
}

func TestSelectorsAreJoined(t *testing.T) {
	if s := Join(); s != nil || !s.Matches(nil) || s.Err() != nil || s.String() != "" {
		t.Error("no selector does not choose every node")
	}
	if s := Join(nil, Parse("")); s != nil {
		t.Error("empty selectors do not choose every node")
	}
	s := Join(Parse("zone in (a,b)"), nil, Parse("!canary , x="))
	if got := s.String(); got != "zone in(a,b),!canary,x=" {
		t.Error(got)
	}
	if !s.Matches(map[string]string{"zone": "a", "x": ""}) || s.Matches(map[string]string{"zone": "a"}) {
		t.Error("not all selectors count")
	}
	if err := Join(Parse("a"), Parse("b ="), Parse("c d")).Err(); !errors.Is(err, outcome.ErrSelector) {
		t.Error("a bad one among good ones:", err)
	}
	half := Parse(strings.Repeat("a", maxBytes/2+1))
	if half.err != nil || !errors.Is(Join(half, half).Err(), outcome.ErrSelector) {
		t.Error("together they are too long for a header")
	}
}

// FuzzSelector: what travels in a header means the same at the other end.
func FuzzSelector(f *testing.F) {
	for _, expr := range []string{
		"zone in (a,b), !canary", "zone=a", "zone != a", "a,b", "a,,b", "x in (,)", "x in ()", "in in (in)", "!a=b", "a in (b", ")", "a=,b", "a in ((b))",
	} {
		f.Add(expr, "zone", "a")
	}
	f.Fuzz(func(t *testing.T, expr, key, value string) {
		s := Parse(expr)
		if s.err != nil {
			return
		}
		again := Parse(s.String())
		for _, md := range []map[string]string{nil, {key: value}, {"zone": "a", "a": "", "b": value}} {
			if again.err != nil || again.String() != s.String() || again.Matches(md) != s.Matches(md) {
				t.Fatalf("%q travels as %q, which is read as %q, %v", expr, s, again, again.err)
			}
		}
		if strings.ContainsAny(s.String(), "\r\n") || len(s.String()) > maxBytes {
			t.Fatalf("%q does not fit into a header", s)
		}
	})
}

func TestValuesFromEnvFilesMatch(t *testing.T) {
	for _, expr := range []string{"zone=eu", `zone="eu"`} {
		for zone, want := range map[string]bool{"eu": true, "eu\r": true, `"eu"`: true, "us\r": false} {
			if got := Parse(expr).Matches(map[string]string{"zone": zone}); got != want {
				t.Errorf("%s matches %q: %v", expr, zone, got)
			}
		}
	}
}
