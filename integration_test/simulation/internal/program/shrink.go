package program

import (
	"regexp"
	"slices"
	"strings"
)

// Shrink returns a smaller program that still fails. It removes operations, then acts and children, and then settings.
// hint is the text of the violation, whose IDs suggest which operations matter. fails runs a candidate, and may change
// its Interleaving.
func Shrink(p Program, hint string, fails func(*Program) bool) Program {
	s := &shrinker{best: p, fails: fails}
	s.attempt(func(p *Program) { p.ElectionTimeout = 0 })
	s.attempt(func(p *Program) { p.Servers = 0 }) // This makes all further runs cheaper.
	s.removeUnrelated(hint)
	s.removeOps(func(_ int, op Op) bool { return op.Do.IsFault() })
	for size := max(len(s.best.Ops)/2, 1); size > 0; size /= 2 {
		for end := len(s.best.Ops); end > 0; end -= size {
			s.removeOps(func(i int, _ Op) bool { return end-size <= i && i < end })
		}
	}
	s.shrinkScripts()
	for i := range slices.Backward(s.best.Ops) { // Shorter scripts can make more operations unnecessary.
		s.removeOps(func(j int, _ Op) bool { return i == j })
	}
	s.resetSettings()
	return s.best
}

type shrinker struct {
	best  Program
	fails func(*Program) bool
}

// attempt keeps a change if the program still fails with it.
func (s *shrinker) attempt(change func(*Program)) bool {
	candidate := s.best.clone()
	change(&candidate)
	if candidate.String() == s.best.String() || !s.fails(&candidate) {
		return false
	}
	s.best = candidate
	return true
}

// removeOps attempts to remove operations. The others keep their times.
func (s *shrinker) removeOps(remove func(int, Op) bool) {
	s.attempt(func(p *Program) {
		var kept []Op
		var wait Duration
		for i, op := range p.Ops {
			wait += op.Wait
			if !remove(i, op) {
				op.Wait = wait
				wait = 0
				kept = append(kept, op)
			}
		}
		p.Ops = kept
	})
}

func (s *shrinker) removeUnrelated(hint string) {
	ids := regexp.MustCompile(`\b[jmesc]\d+\b`).FindAllString(hint, -1)
	s.removeOps(func(_ int, op Op) bool {
		root, _, _ := strings.Cut(op.ID, "/")
		return len(ids) > 0 && root != "" && !slices.Contains(ids, root)
	})
}

// shrinkScripts attempts to remove each act and each child, at any depth.
func (s *shrinker) shrinkScripts() {
	for i := range s.best.Ops {
		for part := 0; part < countParts(s.best.Ops[i].Script); {
			removed := s.attempt(func(p *Program) {
				remaining := part
				script := removePart(p.Ops[i].Script, &remaining)
				for j, op := range p.Ops {
					if op.ID == p.Ops[i].ID && op.Script != nil { // A repeated start has the same body.
						p.Ops[j].Script = script
					}
				}
			})
			if !removed {
				part++
			}
		}
	}
}

// countParts returns the number of acts and children in a script, at any depth.
func countParts(script []Act) int {
	n := len(script)
	for _, act := range script {
		for _, child := range act.Children {
			n += 1 + countParts(child.Script)
		}
	}
	return n
}

// removePart removes one of the parts of a script. It counts *n down in preorder, and removes the part that makes it -1.
func removePart(script []Act, n *int) (kept []Act) {
	isNext := func() bool {
		*n--
		return *n == -1
	}
	for _, act := range script {
		if isNext() {
			continue
		}
		var children []Spec
		for _, child := range act.Children {
			if !isNext() {
				child.Script = removePart(child.Script, n)
				children = append(children, child)
			}
		}
		act.Children = children
		kept = append(kept, act)
	}
	return kept
}

func (s *shrinker) resetSettings() {
	s.simplifyWorld()
	s.attempt(func(p *Program) { p.Omitted = nil })
	s.attempt(func(p *Program) { p.Lax = 0 })
	if s.best.Omitted == nil && s.best.Lax == 0 {
		s.attempt(func(p *Program) { p.Nodes = 1 })
	}
	s.attempt(func(p *Program) { p.Disk = p.Embedded })
	s.attempt(func(p *Program) { p.BatchChildren = false })
	s.attempt(func(p *Program) { p.Slots = 0 })
	s.attempt(func(p *Program) { p.Pool = 0 })
	s.attempt(func(p *Program) { p.Late = 0 })
	s.attempt(func(p *Program) { p.Rate = 0 })
	s.attempt(func(p *Program) { p.Retention = 0 })
	if s.best.Links == nil {
		s.attempt(func(p *Program) { p.Latency = 0 })
	}
}

func (s *shrinker) simplifyWorld() {
	s.attempt(func(p *Program) { p.Embedded = false })
	s.attempt(func(p *Program) { p.Servers = 0 })
	s.attempt(func(p *Program) { p.Servers = min(p.Servers, 3) })
	s.attempt(func(p *Program) { p.Small = 0 })
	s.attempt(func(p *Program) { p.Clocks = nil })
	s.attempt(func(p *Program) { p.Subscriber = "" })
	s.attempt(func(p *Program) { p.NoExitProof = false })
	s.attempt(func(p *Program) { p.Alarms = false })
	s.attempt(func(p *Program) { p.Turns = false })
	s.attempt(func(p *Program) { p.Links = nil })
}
