package program

import "fmt"

// chooseTarget chooses the kind, the target and the delay. plain, limit and lanes are the kinds to choose from.
func (g *generator) chooseTarget(id, plain, limit, lanes string) Spec {
	s := Spec{ID: id, Kind: plain}
	switch pickEnabled(g, useAny, useAny, useKeys, useLanes, useMailbox) {
	case useAny:
		s.Kind = pick(g, plain, plain, limit, lanes)
	case useKeys:
		s.Key = pick(g, "k1", "k1", "k2")
		if g.on[useLimitedKeys] {
			if s.Kind = pick(g, plain, limit, lanes); s.Kind == plain && g.oneIn(2) {
				s.Key = unthrottledKey
			}
		}
	case useLanes:
		s.Kind = pick(g, lanes, lanes, lanes, limit)
		s.Lane = pick(g, "a", "a", "b")
	case useMailbox:
		if g.on[useLimitedMail] {
			s.Kind = pick(g, plain, limit, lanes)
		}
		s.To = g.chooseMailbox(s.Kind)
	}
	if g.on[useDelays] && g.oneIn(3) {
		s.After = g.chooseDelay()
	}
	return s
}

// chooseMailbox returns the ID of a member. A send to a member without the handler is normally refused. If the kind is
// declared and no handler is online, it is accepted and waits for 72 hours, so such a program addresses only handlers.
func (g *generator) chooseMailbox(kind string) string {
	node := 1 + g.IntN(g.program.Nodes)
	for g.program.Late > 0 && !g.program.Handles(node, kind) {
		node = 1 + node%g.program.Nodes
	}
	return fmt.Sprint("n", node)
}

func (g *generator) chooseMessage(id string) Spec {
	s := g.chooseTarget(id, MsgPlain, MsgLimit, MsgLanes)
	if g.on[useBroadcasts] && g.oneIn(4) {
		s = Spec{ID: id, Kind: MsgPlain, To: Everyone, After: s.After}
		if g.on[useLimitedMail] {
			s.Kind = pick(g, MsgPlain, MsgLimit, MsgLanes)
		}
	}
	s.Script = g.chooseScript()
	return s
}

func (g *generator) chooseEvent(id string) Spec {
	s := Spec{
		ID:     id,
		Kind:   pick(g, EventA, EventA, EventB),
		Key:    pick(g, "", "o1", "o1", "o2"),
		Script: g.chooseScript(),
	}
	if g.program.Advances { // It does not skip the backoff of a key.
		s.Key = ""
	}
	return s
}

// chooseSchedule keeps the script short, because every tick runs it.
func (g *generator) chooseSchedule(id string) Spec {
	s := g.chooseTarget(id, MsgPlain, MsgLimit, MsgLanes)
	s.To = ""
	s.After = 0
	s.Every = pick[Duration](g, 2, 5, 10) * Second
	s.SkipIfBusy = g.oneIn(2)
	s.Script = []Act{{Do: Work, For: pick(g, 0, 150*Millisecond, s.Every*3/2)}}
	if g.on[string(Fail)] && g.oneIn(4) {
		s.Script = append(s.Script, Act{Do: Fail, Times: 1})
	}
	return s
}

// chooseJob returns a job, which has depth ancestors.
func (g *generator) chooseJob(id string, depth int) Spec {
	s := g.chooseTarget(id, JobPlain, JobLimit, JobLanes)
	if depth == 0 && g.oneIn(3) {
		s.Mode = pickEnabled(g, "", Coalesce, Reusable)
	}
	signals := []string{"a", "b"}
	for i := range g.chooseScriptLength() {
		if g.oneIn(3) {
			s.Script = append(s.Script, g.chooseAct())
			continue
		}
		act := Act{Do: pickEnabled(g, Step, Step, Step, Steps, Sleep, AwaitSignal, StartChildren, AwaitChildren, Reject)}
		switch act.Do {
		case Step:
			act.For = g.chooseWork()
		case Steps:
			act.Times = 40
		case Sleep:
			act.For = g.chooseDelay()
		case AwaitSignal:
			if len(signals) == 0 {
				continue
			}
			act.Name = signals[0]
			act.For = pick(g, g.chooseDelay(), Forever)
			signals = signals[1:]
		case StartChildren, AwaitChildren:
			if depth > 1 {
				continue
			}
			for child := range 1 + g.IntN(3-depth) {
				act.Children = append(act.Children, g.chooseJob(fmt.Sprintf("%s/%d%c", id, i, 'a'+child), depth+1))
			}
		}
		s.Script = append(s.Script, act)
	}
	g.addFlowActs(&s, depth)
	g.jobs = append(g.jobs, s)
	return s
}

func (g *generator) chooseScriptLength() int { return g.IntN(pick(g, 2, 3, 5)) }

func (g *generator) chooseScript() (script []Act) {
	for range g.chooseScriptLength() {
		script = append(script, g.chooseAct())
	}
	return script
}

// chooseAct returns an act that any handler can perform.
func (g *generator) chooseAct() Act {
	act := Act{Do: pickEnabled(g, Work, Work, Fail, Panic, Snooze, RetryAfter, Permanent)}
	switch act.Do {
	case Work:
		act.For = g.chooseWork()
	case Fail, Panic:
		act.Times = pick(g, 1, 1, 2, 3, 7)
	case Permanent:
		act.Times = pick(g, 1, 1, 2)
	case Snooze, RetryAfter:
		act.Times = 1
		act.For = g.chooseDelay()
	}
	return act
}

// chooseWork returns how long a handler works. The longest time exceeds the ack deadline.
func (g *generator) chooseWork() Duration {
	if g.program.Advances { // Messages would fall due without it in the meantime.
		return 0
	}
	return pick(g, 0, 20*Millisecond, 150*Millisecond, Second, 4*Second, pick(g, Second, 35*Second))
}
