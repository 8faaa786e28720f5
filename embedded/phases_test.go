package embedded

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/catga/catga-go/embedded/internal/datadir"
	"github.com/catga/catga-go/embedded/internal/integrity"
)

func TestOrderOfThePhases(t *testing.T) {
	healthy := memberFacts{hasLeader: true, isVoter: true}
	standalone := facts{dir: "d", mode: datadir.ModeStandalone, hasStreams: true}
	clustered := facts{dir: "d", servers: 3, mode: datadir.ModeCluster, hasStreams: true, member: healthy}
	with := func(f facts, change func(*facts)) facts {
		change(&f)
		return f
	}
	checked := []phase{phaseCheck, phaseRepair, phaseLaunch}
	alone := []phase{phaseRecover, phaseConnect}
	met := []phase{phaseCatchUp, phaseMeet, phaseProbe, phaseIdentify, phaseConnect}
	for name, c := range map[string]struct {
		facts facts
		want  [][]phase
	}{
		"in memory":  {facts{}, [][]phase{{phaseLaunch}, alone}},
		"standalone": {standalone, [][]phase{{phaseOpen, phaseClaim}, checked, alone}},
		"standalone restore": {
			facts{dir: "d", mayRestore: true}, [][]phase{{phaseOpen, phaseClaim, phaseRestore}, checked, alone},
		},
		"clustered": {
			clustered, [][]phase{{phaseOpen, phaseClaim}, checked, {phaseCatchUp, phaseProbe, phaseIdentify, phaseConnect}},
		},
		"new server": {with(clustered, func(f *facts) { f.hasStreams = false }), [][]phase{{phaseOpen, phaseClaim}, checked, met}},
		"receiver": {
			with(clustered, func(f *facts) { f.mayGrow, f.hasStreams = true, false }),
			[][]phase{{phaseOpen, phaseReceive, phaseClaim}, checked, met},
		},
		"source": {
			with(clustered, func(f *facts) { f.mayGrow, f.mode = true, datadir.ModeStandalone }),
			[][]phase{{phaseOpen, phaseClaim, phaseCheck, phaseRepair, phaseGrow, phaseClaim}, checked, met},
		},
	} {
		var got []phase
		for p, f := firstPhase(c.facts), c.facts; p != phaseReady && len(got) < 20; p = nextStep(p, f).phase {
			got = append(got, p)
			if p == phaseGrow {
				f.mode = datadir.ModeCluster
			}
		}
		if want := slices.Concat(c.want...); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

func TestNextStep(t *testing.T) {
	const long = time.Hour
	type (
		status = integrity.Status
		round  = integrity.Round
	)
	wait := func(p phase) step { return waitFor(p, "any") }
	usualWait := func(p phase) step { return step{phase: p, reason: "any", isUsual: true} }
	damaged, notReady := step{refusal: ErrDamaged}, step{refusal: ErrNotReady}
	running := func(m memberFacts) memberFacts {
		m.hasLeader, m.isVoter = true, true
		return m
	}
	unconfirmed := status{Unconfirmed: "S"}
	hopeless := status{IsDamaged: true, Obstacles: "S", Refusal: "S"}
	hopeful := status{IsDamaged: true, Obstacles: "S", Refusal: "S", MayImprove: true}
	accepted := status{IsDamaged: true, Obstacles: "S", MayImprove: true, IsAccepted: true}
	for name, c := range map[string]struct {
		done  phase
		facts facts // on a clustered server with streams, unless the mode is set
		want  step
	}{
		"Grow does not hide a lost store": {phaseOpen, facts{mode: datadir.ModeCluster, mayGrow: true, hasLostStore: true}, proceedTo(phaseClaim)},
		"RestoreFrom fills a lost store":  {phaseOpen, facts{mode: datadir.ModeCluster, mayRestore: true, hasLostStore: true}, proceedTo(phaseReceive)},
		"a committed growth":              {phaseOpen, facts{mode: datadir.ModeGrown, mayGrow: true}, proceedTo(phaseClaim)},

		"standalone damage": {phaseCheck, facts{mode: datadir.ModeStandalone, store: hopeless}, damaged},
		"clustered damage":  {phaseCheck, facts{store: hopeless}, proceedTo(phaseConsult)},
		"a crash":           {phaseCheck, facts{store: unconfirmed}, proceedTo(phaseConsult)},

		"peers can replace the copy":   {phaseConsult, facts{store: status{IsDamaged: true}}, proceedTo(phaseRepair)},
		"peers may still come":         {phaseConsult, facts{store: hopeful, round: round{Waited: long}}, wait(phaseConsult)},
		"peers must find the damage":   {phaseConsult, facts{store: hopeless}, wait(phaseConsult)},
		"no peer can help":             {phaseConsult, facts{store: hopeless, round: round{Waited: long}}, damaged},
		"an accepted loss may shrink":  {phaseConsult, facts{store: accepted}, wait(phaseConsult)},
		"an accepted loss":             {phaseConsult, facts{store: accepted, round: round{Waited: long}}, proceedTo(phaseRepair)},
		"peers are electing":           {phaseConsult, facts{store: unconfirmed, round: round{Waited: time.Second, RunningPeers: 2}}, usualWait(phaseConsult)},
		"peers need this server first": {phaseConsult, facts{store: unconfirmed, round: round{Waited: time.Second, RunningPeers: 1}}, proceedTo(phaseRepair)},
		"all peers are scouts":         {phaseConsult, facts{store: unconfirmed, round: round{Peers: 2}}, proceedTo(phaseRepair)},
		"peers may be connecting":      {phaseConsult, facts{store: unconfirmed, round: round{Peers: 1}}, usualWait(phaseConsult)},

		"a repair has emptied the source": {phaseRepair, facts{mode: datadir.ModeStandalone, mayGrow: true}, proceedTo(phaseGrow)},

		"briefly unhealthy":  {phaseRecover, facts{member: memberFacts{problems: "S"}}, wait(phaseRecover)},
		"a stream is absent": {phaseRecover, facts{member: memberFacts{problems: "S", uptime: long}}, notReady},

		"peers are missing":       {phaseCatchUp, facts{}, wait(phaseCatchUp)},
		"an election":             {phaseCatchUp, facts{member: memberFacts{hasAllPeers: true}}, usualWait(phaseCatchUp)},
		"an endless election":     {phaseCatchUp, facts{member: memberFacts{hasAllPeers: true, uptime: long}}, wait(phaseCatchUp)},
		"no vote":                 {phaseCatchUp, facts{member: memberFacts{hasLeader: true}}, wait(phaseCatchUp)},
		"a refill":                {phaseCatchUp, facts{member: running(memberFacts{refill: "S"})}, wait(phaseCatchUp)},
		"a stalemate":             {phaseCatchUp, facts{member: running(memberFacts{problems: "S", inStalemate: long})}, proceedTo(phaseUnblock)},
		"a copy can be completed": {phaseUnblock, facts{store: integrity.Status{HasCompletions: true}}, proceedTo(phaseRestart)},
		"a peer may have more":    {phaseUnblock, facts{member: memberFacts{stalemate: "S"}}, waitFor(phaseCatchUp, "S")},
		"after that restart":      {phaseRepair, facts{store: integrity.Status{HasCompletions: true}}, proceedTo(phaseComplete)},
		"a failed replay":         {phaseCatchUp, facts{member: running(memberFacts{problems: "S", stalled: long})}, proceedTo(phaseRestart)},
		"a second failed replay":  {phaseCatchUp, facts{member: running(memberFacts{problems: "S", stalled: long}), hasRetriedReplay: true}, wait(phaseCatchUp)},
		"briefly lacks storage":   {phaseCatchUp, facts{member: running(memberFacts{problems: "S", lackingStorage: 1})}, wait(phaseCatchUp)},
		"lacks storage":           {phaseCatchUp, facts{member: running(memberFacts{problems: "S", lackingStorage: long})}, notReady},
		"routes are connecting":   {phaseCatchUp, facts{member: running(memberFacts{lackingRoutes: 1})}, wait(phaseCatchUp)},
		"routes stay incomplete":  {phaseCatchUp, facts{member: running(memberFacts{lackingRoutes: long})}, proceedTo(phaseProbe)},
		"an unconfirmed copy":     {phaseCatchUp, facts{store: unconfirmed, member: running(memberFacts{})}, proceedTo(phaseConfirm)},
		"its peers stay silent":   {phaseCatchUp, facts{store: unconfirmed, member: running(memberFacts{unconfirmed: long})}, proceedTo(phaseProbe)},

		"late damage":       {phaseConfirm, facts{store: status{IsDamaged: true}}, proceedTo(phaseRestart)},
		"still unconfirmed": {phaseConfirm, facts{store: unconfirmed}, wait(phaseCatchUp)},
		"a failed write":    {phaseProbe, facts{member: memberFacts{obstacle: "S"}}, wait(phaseCatchUp)},

		"a new server has no identity": {phaseIdentify, facts{mode: datadir.ModeCluster, member: memberFacts{unidentified: 1}}, usualWait(phaseIdentify)},
		"its peers have none either":   {phaseIdentify, facts{mode: datadir.ModeCluster, member: memberFacts{unidentified: long}}, proceedTo(phaseConnect)},
	} {
		if c.facts.servers = 3; c.facts.mode == "" {
			c.facts.mode, c.facts.hasStreams = datadir.ModeCluster, true
		}
		got := nextStep(c.done, c.facts)
		isSameWait := (got.reason == "") == (c.want.reason == "") && got.isUsual == c.want.isUsual
		if got.phase != c.want.phase || !isSameWait || !errors.Is(got.refusal, c.want.refusal) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
