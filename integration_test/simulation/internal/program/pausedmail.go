package program

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

const (
	// usePausedMail is the feature that sends a node more messages of a paused kind than it can have in flight.
	usePausedMail  = "paused-mail"
	pausedMailSize = 70
)

// addPausedMail inserts a pause, mail or broadcasts that wait for it, and a job of another kind behind them. It has a random
// source of its own, so that the rest of the program stays the same.
func (g *generator) addPausedMail() {
	p := &g.program
	if !g.on[usePausedMail] || g.on[useLate] || p.Omitted != nil {
		return
	}
	g.Rand = rand.New(rand.NewPCG(p.Seed, 31))
	to := pick(g, "n1", "n1", Everyone)
	ops := []Op{{Do: Pause, Kind: MsgPlain, For: 40 * Second}}
	for i := range pausedMailSize {
		ops = append(ops, Op{Do: Send, ID: fmt.Sprint("mp", i), Kind: MsgPlain, To: to})
	}
	ops[1].Wait = Second
	ops = append(ops, Op{Wait: Second, Do: Start, ID: "jp", Kind: JobPlain, To: "n1"})
	p.Ops = slices.Insert(p.Ops, pick(g, 0, len(p.Ops)), ops...)
}
