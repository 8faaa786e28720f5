package bench

import (
	"bytes"
	"runtime"
	"testing"
)

func TestMeterCountsOnlyNewMemory(t *testing.T) {
	const mb = 1 << 20
	kept := bytes.Repeat([]byte{1}, 64*mb)
	runtime.KeepAlive(bytes.Repeat([]byte{1}, 64*mb)) // garbage that the measured code could reuse
	meter := StartMeter()
	runtime.KeepAlive(bytes.Repeat([]byte{1}, 32*mb))
	if got := meter.Stop().Memory; got < 30*mb || got > 60*mb {
		t.Errorf("got %d MiB, want about 32", got/mb)
	}
	runtime.KeepAlive(kept)
}

func TestFigureUsesItsFloor(t *testing.T) {
	for _, c := range []struct {
		small, large float64
		want         string
	}{
		{20, 200, " 10.0x     200"},
		{1, 200, "*20.0x     200"},
		{0, 5, "     -       5"},
	} {
		if got := NewFigure("CPU", "ms", 10, []float64{c.small}, []float64{c.large}).String(); got != c.want {
			t.Errorf("%v to %v: got %q, want %q", c.small, c.large, got, c.want)
		}
	}
}
