package state

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
)

func TestIndexesAreBoundedInBytes(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		b := &bucket{nc: natstest.Memory(t).Dial(t), subject: "$KV.b."}
		var all keyIndexes
		for i := range 10 {
			x := all.open(b, fmt.Sprint("tenant.", i, ".order"))
			x.bytes.Store(maxIndexBytes / 4)
			all.trim(x)
			if all.bytes > maxIndexBytes || all.byStem[x.stem] != x {
				t.Fatalf("the indexes have %d bytes, want at most %d, including the latest one", all.bytes, maxIndexBytes)
			}
		}

		x, names := all.open(b, "a."), newNameSet()
		names.bytes = maxIndexBytes - 1000
		err := x.record(names, read.Message{Subject: "$KV.b.a." + strings.Repeat("x", 990)})
		if !errors.Is(err, cluster.ErrTooLarge) || !strings.Contains(err.Error(), "longer prefix") {
			t.Errorf("record() = %v, want ErrTooLarge with its remedy", err)
		}
	})
}
