//go:build long

package disks

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestPoisonMessageOnAStandaloneServer(t *testing.T) {
	natstest.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	const promised = 8
	for crashes := range promised + 1 {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		out, err := natstest.Command(ctx, dir, fmt.Sprint(crashes == 0)).CombinedOutput()
		cancel()
		if err == nil {
			t.Logf("a dead letter after %d crashes", crashes)
			return
		}
		if !bytes.Contains(out, []byte("panic: poison")) {
			t.Fatalf("%v: %s", err, out)
		}
	}
	t.Errorf("more than %d crashes", promised)
}
