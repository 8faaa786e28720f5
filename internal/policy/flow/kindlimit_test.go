package flow

import (
	"testing"
	"time"
)

func TestStricter(t *testing.T) {
	for _, c := range []struct{ a, b, want KindLimit }{
		{KindLimit{}, KindLimit{}, KindLimit{}},
		{KindLimit{Concurrency: 3}, KindLimit{}, KindLimit{Concurrency: 3}},
		{KindLimit{Concurrency: 3}, KindLimit{0, 5, time.Second}, KindLimit{3, 5, time.Second}},
		{KindLimit{3, 100, time.Minute}, KindLimit{2, 5, time.Second}, KindLimit{2, 100, time.Minute}},
	} {
		if got, reversed := c.a.Stricter(c.b), c.b.Stricter(c.a); got != c.want || reversed != c.want {
			t.Errorf("%+v and %+v give %+v and %+v, want %+v", c.a, c.b, got, reversed, c.want)
		}
	}
}

func FuzzDecodeKindLimit(f *testing.F) {
	for _, text := range []string{"", "4,10,1000000000", "4,10,1,later", "-1,x", "99999999999999999999"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		l := DecodeKindLimit(text)
		if again := DecodeKindLimit(l.Encode()); again != l || l.Stricter(KindLimit{}) != l {
			t.Errorf("%q decodes as %+v, and then as %+v", text, l, again)
		}
	})
}
