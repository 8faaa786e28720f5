package handler

import (
	"math"
	"testing"
)

func TestSlotsAreSharedByWeight(t *testing.T) {
	const starts = 4000
	for _, weights := range [][]int{{1, 1, 1}, {3, 1}, {6, 3, 1}, {100, 1}, {10, 10, 5, 1, 1, 1}, {math.MaxInt, math.MaxInt}} {
		for _, slots := range []int{1, 2, 4, 10, 50} {
			var claims, running []*claim
			sum := 0.0
			for _, weight := range weights {
				claims = append(claims, &claim{weight: weight})
				sum += float64(weight)
			}
			got := map[*claim]float64{}
			for i := range uint64(starts) {
				if len(running) == slots { // The oldest handler returns.
					running[0].held--
					running = running[1:]
				}
				c := awardSlot(claims, slots-len(running))
				c.held++
				c.lastGrant = i
				running = append(running, c)
				got[c]++
			}
			for _, c := range claims {
				if want := starts * float64(c.weight) / sum; math.Abs(got[c]-want) > want/10 {
					t.Errorf("of %v in %d slots, the weight %d gets %v starts, want %.0f", weights, slots, c.weight, got[c], want)
				}
			}
		}
	}
}
