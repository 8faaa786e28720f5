package setting

import (
	"maps"
	"testing"
)

func TestCleanLabels(t *testing.T) {
	for _, label := range []string{"eu", "eu\r", ` "eu"` + "\r\n", "'eu'", "“eu”", "\ufeffeu"} {
		if got := CleanLabels(map[string]string{label: label}); !maps.Equal(got, map[string]string{"eu": "eu"}) {
			t.Errorf("%q became %q", label, got)
		}
	}
	kept := map[string]string{"a": `19"`, "a ": `"free text"`, " a": "two\nlines\n", " ": `"`, "json": `{"a":"b"}`}
	if got := CleanLabels(kept); !maps.Equal(got, kept) {
		t.Errorf("got %q", got)
	}
}
