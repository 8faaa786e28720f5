package wire

import (
	"regexp"
	"strings"
	"testing"
)

func TestTextsAsPartsOfSubjects(t *testing.T) {
	for key, want := range map[string]string{
		"ann": "ann", "order-17": "order-17", "a/b_C.9": "a/b_C.9",
		"ann@example.com": "ann=40example.com", "a b": "a=20b", "1=1": "1=3D1", "é": "=C3=A9", "*": "=2A", ">": "=3E",
		".": "=2E", ".a.": "=2Ea=2E", "a..b": "a.=2Eb", "\x00": "=00", "=": "=3D", "=41": "=3D41",
	} {
		got, err := Escape("the key", key)
		if got != want || err != nil {
			t.Errorf("%q becomes %q (%v), want %q", key, got, err, want)
		}
		if back := Unescape(got); back != key {
			t.Errorf("%q comes back as %q", key, back)
		}
	}
	for _, key := range []string{"", strings.Repeat("a", maxEscapedLength+1), strings.Repeat(" ", maxEscapedLength/3+1)} {
		if _, err := Escape("the key", key); err == nil {
			t.Errorf("%.9q is accepted", key)
		}
	}
	for _, part := range []string{"a=", "a=4", "a=zz", "="} { // by other programs
		if key := Unescape(part); key != part {
			t.Errorf("%q comes back as %q", part, key)
		}
	}
}

// NATS accepts every key, and two keys are never the same to it.
func FuzzTexts(f *testing.F) {
	for _, key := range []string{"ann", "a..b", ".", "=2E", "a b"} {
		f.Add(key)
	}
	valid := regexp.MustCompile(`^[-/_=.a-zA-Z0-9]+$`) // as in nats.go
	f.Fuzz(func(t *testing.T, key string) {
		part, err := Escape("the key", key)
		if err != nil {
			return
		}
		if !valid.MatchString(part) || strings.Contains("."+part+".", "..") {
			t.Errorf("%q becomes %q, which NATS does not accept", key, part)
		}
		if back := Unescape(part); back != key {
			t.Errorf("%q becomes %q and comes back as %q", key, part, back)
		}
	})
}
