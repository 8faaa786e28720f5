package main

import (
	"bytes"
	"crypto/rand"
	"io"
	"strings"
	"testing"
)

func TestOversizedInputGetsAShortError(t *testing.T) {
	for want, args := range map[string][]string{
		"bytes omitted":    {"--" + strings.Repeat("x", 100_000)},
		"more than 64 MiB": {"send", "--server", "nats://127.0.0.1:1", "note", "-"},
	} {
		var out bytes.Buffer
		root := newRoot()
		root.SetIn(io.LimitReader(rand.Reader, 2*maxInputBytes))
		root.SetOut(&out)
		root.SetErr(&out)
		if code := run(t.Context(), root, args); code == 0 || out.Len() > 5000 || !strings.Contains(out.String(), want) {
			t.Errorf("exit code %d and %d bytes of output, want a short error with %q: %.300s", code, out.Len(), want, &out)
		}
	}
}
