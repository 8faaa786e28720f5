package program

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

const (
	// useHotKey is the feature that removes messages from a long queue of one key while it drains.
	useHotKey  = "hot-key"
	hotKeySize = 150
	hotKeyWork = 6 * Millisecond
)

// addHotKey inserts a backlog of short messages or events with one key. Late in it, when workers read far ahead, an
// operator drops some of them or skips the rest. It has a random source of its own, so that the rest of the program stays
// the same.
func (g *generator) addHotKey() {
	p := &g.program
	if !g.on[useHotKey] || g.on[useLate] || p.Omitted != nil {
		return
	}
	g.Rand = rand.New(rand.NewPCG(p.Seed, 77))
	verb, kind, handler := Send, MsgPlain, MsgPlain
	if g.on[string(Publish)] && (!g.on[string(Send)] || g.oneIn(2)) {
		verb, kind, handler = Publish, EventB, Subscription(PlainGroup, EventB)
	}
	ops := []Op{{Do: Pause, Kind: handler}}
	for i := range hotKeySize {
		s := Spec{ID: fmt.Sprint("hot", i), Kind: kind, Key: "hot", Script: []Act{{Do: Work, For: hotKeyWork}}}
		ops = append(ops, Op{Wait: Millisecond, Do: verb, Spec: s})
	}
	ops[1].Wait = Second
	ops = append(ops, Op{Wait: 2 * Second, Do: Resume, Kind: handler})
	removals := len(ops)
	if verb == Publish && g.oneIn(2) {
		ops = append(ops, Op{Do: Skip, Node: g.IntN(p.Nodes + 1), Name: PlainGroup, Kind: EventB})
	} else {
		for i := hotKeySize * 2 / 3; i < hotKeySize; i += 5 {
			ops = append(ops, Op{Do: Drop, ID: fmt.Sprint("hot", i), Kind: handler})
		}
	}
	ops[removals].Wait = hotKeySize*hotKeyWork*2/3 + Duration(g.IntN(200))*Millisecond
	p.Ops = slices.Insert(p.Ops, pick(g, 0, len(p.Ops)), ops...)
}
