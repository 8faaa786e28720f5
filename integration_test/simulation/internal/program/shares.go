package program

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// These operations have kinds of their own, so that no other operation changes their shares.
const (
	WeighKinds Verb = "weigh-kinds" // It sends backlogs of two kinds with different weights under one SharedLimit.
	WeighLanes Verb = "weigh-lanes" // It sends backlogs to two lanes with different weights.
	FillPool   Verb = "fill-pool"   // It occupies the SharedLimit of one member for Op.For, and sends more work meanwhile.
	PauseLane  Verb = "pause-lane"  // It pauses a busy lane for Op.For, and sends more to it meanwhile.
	Burst      Verb = "burst"       // It sends batches of long work to a queue that has been idle for Op.For.
)

const useShares = "shares"

// addShares inserts each of these operations at most once. It has a random source of its own.
func (g *generator) addShares() {
	if !g.on[useShares] || g.on[useLate] {
		return
	}
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 61))
	for i, op := range []Op{
		pick(g, Op{Do: WeighKinds}, Op{Do: FillPool, For: 8 * Second}),
		pick(g, Op{Do: WeighLanes}, Op{Do: PauseLane, For: pick(g, 10*Second, Minute)}),
	} {
		op.ID = fmt.Sprint("w", i)
		g.program.Ops = slices.Insert(g.program.Ops, g.IntN(len(g.program.Ops)), op)
	}
	if g.on[useCluster] && g.on[useSeveral] { // Only a replicated queue becomes idle.
		g.program.Ops = append(g.program.Ops, Op{Do: Burst, For: 15 * Second})
	}
}
