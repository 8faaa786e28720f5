// Package detector is the state machine of the failure detector. It decides which members a node probes, when it
// suspects one, and when it declares one dead. It has no clock and does no I/O: the caller supplies members, ticks and
// probe results, and carries out the returned actions (see failure.go in package kvregistry).
//
// A suspicion is written into the suspect's record, where the suspect sees it and can refute it. A member is declared
// dead only if it fails to do so within its grace period and then misses a final probe. [Detector.Done] makes that
// decision. The other monitors refute the suspicion on the member's behalf if it answers their probes, as in the indirect
// probe of SWIM, because a broken route can hide the member from one monitor and its record from the member.
package detector

import (
	"cmp"
	"slices"
	"time"

	"github.com/catga/catga-go/kvregistry/internal/wire"
)

const (
	// Each member is monitored by the next monitorCount members in the ring, each of which probes it once per
	// probeInterval.
	monitorCount  = 3
	probeInterval = time.Second
	// retryInterval replaces probeInterval while a crash cannot be recorded. It grows to a tenth of the outage.
	retryInterval = 100 * time.Millisecond
	// A member is suspected after this many consecutive probe timeouts.
	silentProbes = 3
	// A longer gap between ticks means that this process was paused, so its probe results are unreliable.
	maxTickGap = 500 * time.Millisecond
	// Gaps that recur within this time mean that the process is starved of CPU instead.
	recurringGap = 5 * time.Second
	// After a late reply, timeouts are ignored for twice its delay, up to maxPatience.
	maxPatience = 10 * time.Second
	// After an outage, other members get half its length to reconnect, up to maxReconnectWait.
	maxReconnectWait = 5 * time.Second
	// A member that refutes suspicions but does not answer probes is alive and unreachable from this node. It is probed
	// with a linear backoff of up to this many probe intervals.
	maxBackoffIntervals = 10
	// Such a member is reported as unreachable once this node has missed it before so many refutations in a row.
	unreachableAfter = 3
	// maxTargets limits how many members a node monitors when many are unresponsive.
	maxTargets = 30
)

// These delay the suspicion of a member whose NATS server has failed, counted from its first missed probe. The clients
// of a dead server must find another one, whereas a server that has lost its routes restores them after about a second.
const (
	ServerDownAllowance = 10 * time.Second
	RoutesLostAllowance = 2 * time.Second
)

// state is the detector's assessment of a member.
type state int

const (
	healthy   state = iota // answers probes, or has not been probed yet
	missing                // missed its last probe
	suspected              // its record carries a suspicion
)

// Answer is the result of a probe.
type Answer int

// The possible results of a probe.
const (
	Unclear Answer = iota // inconclusive: the fault may lie with this node
	Alive                 // the member replied
	Absent                // NATS reported no responders
	Silent                // timed out although this node's connection works
)

// ServerStatus is the condition of the NATS server to which an unresponsive member is connected.
type ServerStatus int

// The possible results of a server check.
const (
	ServerUnknown  ServerStatus = iota // the member's heartbeat, which names its server, could not be read
	ServerShared                       // part of the member's process or this node's own server, so never to blame
	ServerUp                           // another member on it replied, or it confirmed that the member is gone
	ServerIsolated                     // accepts connections but may have lost its routes
	ServerDown                         // crashed or stalled
)

// Kind is the type of an Action.
type Kind int

// The types of action.
const (
	Probe       Kind = iota // send a probe
	CheckServer             // find out whether the member's NATS server is at fault
	Suspect                 // write a suspicion into the member's record
	DeclareDead             // declare the member dead unless its record has changed
	Vouch                   // probe a suspected member, and clear the suspicion if it answers
	// LateReply is never requested. The caller reports it when a probe that has timed out is answered after all, with
	// Since set to the time at which the probe was sent.
	LateReply
)

// Action is a step that the caller must carry out and then report to [Detector.Done].
type Action struct {
	Kind   Kind
	Member wire.Member
	Since  time.Time // when the member first missed a probe
	// BusyUntil is set for a Probe action. Before this time, Silent counts as Unclear, so the caller need not tell them apart.
	BusyUntil time.Time
	// Answer is the result of the last probe. The caller sets it after a Probe action.
	Answer Answer
	// Server is set by the caller after a CheckServer action.
	Server ServerStatus
	// Failed is set by the caller if the write of a Suspect or DeclareDead action has failed.
	Failed bool
}

// target is a member that this node monitors.
type target struct {
	wire.Member
	streak
	state         state
	nextProbe     time.Time
	probing       bool          // a probe is in flight
	checking      bool          // a server check is in flight; it does not delay probes
	writing       bool          // a Suspect or DeclareDead action is in flight
	accused       bool          // this node has written a suspicion since the last version of the record
	vouchAt       time.Time     // when a Vouch action is due, or zero
	refuted       time.Duration // number of suspicions refuted since it last answered a probe
	ownSuspicions int           // how many of those followed a probe that it missed; other monitors cause the rest
	busyUntil     time.Time     // the member answers late, so timeouts before this time do not count
}

// streak is a run of consecutive missed probes.
type streak struct {
	since      time.Time // when the first miss was noticed
	answer     Answer    // result of the latest probe
	missed     int
	excused    int  // how many of the probes were sent before the member's server recovered
	serverDown bool // the latest server check found an outage
}

// Detector monitors the members that precede this node in the ring. It is not safe for concurrent use.
type Detector struct {
	self            string
	predecessors    []wire.Member // up to maxTargets preceding members, nearest first
	targets         []*target
	lastTick        time.Time
	lastGap         time.Time // when a gap between ticks last ended
	reconnectsUntil time.Time // members may still be reconnecting until this time
}

// New returns a Detector for the node with the given ID.
func New(self string) *Detector { return &Detector{self: self} }

// Update replaces the member list. A node that is not a live member itself monitors nobody.
func (d *Detector) Update(members []wire.Member) {
	type neighbor struct {
		distance uint32
		*wire.Member
	}
	var near []neighbor // sorted by distance
	self, isMember := wire.RingPosition(d.self), false
	for i := range members {
		m := &members[i]
		n := neighbor{self - m.RingPosition, m}
		if len(near) == maxTargets && n.distance > near[maxTargets-1].distance || m.Ended() {
			continue
		}
		if m.ID == d.self {
			isMember = true
			continue
		}
		at, _ := slices.BinarySearchFunc(near, n, func(a, b neighbor) int {
			return cmp.Or(cmp.Compare(a.distance, b.distance), cmp.Compare(a.ID, b.ID))
		})
		near = slices.Insert(near, at, n)
		near = near[:min(len(near), maxTargets)]
	}
	d.predecessors = d.predecessors[:0]
	for _, n := range near {
		if isMember {
			d.predecessors = append(d.predecessors, *n.Member)
		}
	}
}

// Restart discards all probe results and delays the next probes by one interval. Call it after a reconnect: other nodes
// may have been disconnected by the same fault and need time to return.
func (d *Detector) Restart(now time.Time) {
	d.targets = nil
	for _, w := range d.refreshTargets(now) {
		w.nextProbe = w.nextProbe.Add(probeInterval)
	}
}

// AwaitReconnects records that this node's connection is back after an outage of the given length. If other nodes shared
// the outage, their reconnect attempts have backed off, so they are not suspected for a while.
func (d *Detector) AwaitReconnects(outage time.Duration, now time.Time) {
	d.reconnectsUntil = now.Add(min(outage/2, maxReconnectWait))
}

// Tick returns the probes that are due. It must be called many times a second.
func (d *Detector) Tick(now time.Time) (actions []Action) {
	if now.Sub(d.lastTick) > maxTickGap && !d.lastTick.IsZero() {
		// A starved process has a gap before every tick. If it restarted each time, it would never notice a crash.
		if d.lastTick.Sub(d.lastGap) > recurringGap {
			d.Restart(now)
		}
		for _, w := range d.targets {
			if w.answer == Silent {
				w.streak = streak{}
			}
		}
		d.lastGap = now
	}
	d.lastTick = now
	for i, w := range d.refreshTargets(now) {
		if !w.vouchAt.IsZero() && !now.Before(w.vouchAt) {
			w.vouchAt = time.Time{}
			actions = append(actions, Action{Kind: Vouch, Member: w.Member})
		}
		if !w.probing && !w.writing && !now.Before(w.nextProbe) {
			w.probing, w.nextProbe = true, nextProbeTime(w.RingPosition, i, now)
			actions = append(actions, Action{Kind: Probe, Member: w.Member, BusyUntil: w.busyUntil})
		}
	}
	return actions
}

// refreshTargets returns the members to monitor: the predecessors in the ring up to the third healthy one. If a member
// fails together with all its monitors, the next nodes therefore take over.
func (d *Detector) refreshTargets(now time.Time) []*target {
	all, healthyCount := make([]*target, 0, monitorCount), 0
	for i := range d.predecessors {
		if healthyCount == monitorCount {
			break
		}
		m := &d.predecessors[i]
		w := d.findTarget(m.ID, m.Token)
		if w == nil {
			w = &target{nextProbe: now}
		}
		if w.Token != m.Token || w.Revision != m.Revision {
			w.applyRecord(*m, now)
		}
		if w.state == healthy {
			healthyCount++
		}
		all = append(all, w)
	}
	d.targets = all
	return all
}

// ListUnreachable returns the IDs of the members that keep proving to be alive, and whose probes fail all the same.
func (d *Detector) ListUnreachable() (ids []string) {
	for _, w := range d.targets {
		if w.ownSuspicions >= unreachableAfter {
			ids = append(ids, w.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// findTarget returns the monitored incarnation with the given ID and token, or nil.
func (d *Detector) findTarget(id, token string) *target {
	for _, w := range d.targets {
		if w.ID == id && w.Token == token {
			return w
		}
	}
	return nil
}

// applyRecord updates a target from a new version of its record.
func (w *target) applyRecord(m wire.Member, now time.Time) {
	// A prompt refutation can replace this node's suspicion between two ticks.
	wasSuspected := w.state == suspected || w.accused
	w.Member = m
	w.accused = false
	w.vouchAt = time.Time{}
	if m.Suspect != "" {
		grace := time.Duration(m.Grace) * time.Millisecond
		w.state, w.nextProbe = suspected, now.Add(grace)
		if w.missed == 0 {
			w.vouchAt = now.Add(grace / 4) // The member has normally refuted the suspicion by then.
		}
	} else if wasSuspected {
		w.refuted++
		if w.missed > 0 {
			w.ownSuspicions++
		}
		w.state, w.streak, w.nextProbe = healthy, streak{}, now.Add(min(w.refuted, maxBackoffIntervals)*probeInterval)
	}
}

// Done records that an action has completed and returns the follow-up action, if any. A missed probe leads to
// CheckServer, which may lead to Suspect. If the member is already suspected, a missed probe leads to DeclareDead.
func (d *Detector) Done(a Action, now time.Time) []Action {
	w := d.findTarget(a.Member.ID, a.Member.Token)
	if w == nil {
		return nil
	}
	switch a.Kind {
	case Probe:
		if a.Answer == Silent && now.Before(w.busyUntil) || a.Answer != Alive && now.Before(d.reconnectsUntil) {
			a.Answer = Unclear
		}
		return w.handleProbeResult(a, now)
	case LateReply:
		// A crash is still noticed immediately, because NATS then reports no responders. A reply that was in flight does not
		// undo that.
		if w.answer != Absent {
			w.recordReply()
		}
		if until := now.Add(min(2*now.Sub(a.Since), maxPatience)); until.After(w.busyUntil) {
			w.busyUntil = until
		}
		return nil
	case CheckServer:
		return w.handleServerStatus(a.Server, now)
	case Vouch:
		return nil
	case Suspect:
		w.accused = !a.Failed && w.Revision == a.Member.Revision
	}
	w.writing = false
	if a.Failed && w.Revision == a.Member.Revision { // A newer record may have started a grace period.
		w.retrySoon(now)
	}
	return nil
}

// retrySoon brings the next probe of a crashed member forward, because its server may have led the bucket that has just
// failed to respond. Timeouts are counted, so the probes of a silent member keep their pace.
func (w *target) retrySoon(now time.Time) {
	failing := now.Sub(w.since)
	retry := now.Add(max(retryInterval, failing/10))
	if w.answer == Absent && retry.Before(w.nextProbe) {
		w.nextProbe = retry
	}
}

// handleProbeResult counts a missed probe or ends the streak. The server is checked after every miss, because a short
// outage may be over by the third.
func (w *target) handleProbeResult(a Action, now time.Time) []Action {
	w.probing = false
	switch a.Answer {
	case Unclear:
		return nil
	case Alive:
		w.recordReply()
		return nil
	}
	w.answer = a.Answer
	if w.missed++; w.missed == 1 {
		w.since = now
	}
	if w.state == suspected {
		if w.Revision != a.Member.Revision {
			return nil // the probe was sent before the suspicion
		}
		w.writing = true
		return w.newAction(DeclareDead)
	}
	w.state = missing
	if w.checking || w.writing {
		return nil
	}
	w.checking = true
	return w.newAction(CheckServer)
}

// recordReply ends the streak of missed probes.
func (w *target) recordReply() {
	if w.state == missing {
		w.state = healthy
	}
	w.streak = streak{}
	w.refuted = 0
	w.ownSuspicions = 0
}

// handleServerStatus suspects the member unless its NATS server explains the missed probes.
func (w *target) handleServerStatus(status ServerStatus, now time.Time) []Action {
	w.checking = false
	if w.state != missing {
		return nil
	}
	if status == ServerUnknown {
		w.retrySoon(now)
	}
	down := status == ServerDown || status == ServerUnknown
	if w.serverDown && !down {
		// The server has recovered. Nothing sent during the outage counts against the member.
		if w.excused = w.missed; w.probing {
			w.excused++
		}
	}
	if w.serverDown = down; status == ServerShared {
		w.excused = 0
	}
	if !w.shouldSuspect(status, now) {
		return nil
	}
	w.writing = true
	return w.newAction(Suspect)
}

// shouldSuspect reports whether the missed probes are the member's own fault, or its allowance has run out.
func (s *streak) shouldSuspect(status ServerStatus, now time.Time) bool {
	switch {
	case status == ServerUnknown, s.answer == Silent && s.missed < silentProbes:
		return false
	case status == ServerDown:
		return now.Sub(s.since) >= ServerDownAllowance
	case s.excused > 0: // after an outage, the member may need time to reconnect or to catch up
		return s.missed-s.excused >= silentProbes
	case status == ServerIsolated:
		return now.Sub(s.since) >= RoutesLostAllowance
	}
	return true
}

func (w *target) newAction(kind Kind) []Action {
	return []Action{{Kind: kind, Member: w.Member, Since: w.since, Answer: w.answer}}
}

// nextProbeTime returns when a monitor next probes a member. The monitors of a member are staggered across the
// interval. Clock skew disturbs the staggering, which only delays detection slightly.
func nextProbeTime(position uint32, monitor int, now time.Time) time.Time {
	offset := time.Duration(position) + time.Duration(monitor%monitorCount)*probeInterval/monitorCount
	return now.Add(probeInterval - (time.Duration(now.UnixNano())-offset)%probeInterval)
}
