package program

import (
	"math/rand/v2"
	"slices"
)

// Backup takes a backup, each of whose steps lasts Op.For longer. It is restored on a new server after the program.
const Backup Verb = "backup"

// addBackup inserts a backup into a finished program. It leaves out the programs whose data would have expired before
// the restore, or whose size limits do not suit the new server.
func (g *generator) addBackup() {
	if !g.on[string(Backup)] || g.on[useHours] || g.program.Does(Resize, FillStream) {
		return
	}
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 17))
	op := Op{Do: Backup, For: pick(g, 0, 20*Millisecond, 300*Millisecond, Second)}
	ops := g.program.Ops
	g.program.Ops = slices.Insert(ops, len(ops)/4+g.IntN(len(ops)/2), op)
}
