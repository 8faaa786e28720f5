package program

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// A seed enables only some features, so that those meet often. This is known as swarm testing. Each verb, action and
// mode that the generator chooses is a feature of the same name, and so are the following.
const (
	useAny          = "any"
	useKeys         = "key"
	useLimitedKeys  = "limited-key" // keys on the kinds that have limits
	useLimitedMail  = "limited-to"  // mail and broadcasts of the kinds that have limits
	useLanes        = "lane"
	useMailbox      = "to"
	useDelays       = "after"
	useRepeats      = "repeat"    // of Start or Schedule
	useFaults       = "faults"    // Without it, no fault is injected.
	useStorm        = "storm"     // twice as many faults
	useFocus        = "focus"     // many operations on few jobs
	useDeadline     = "deadline"  // contexts that expire in the middle of a call
	useHours        = "hours"     // delays and outages of up to 25 hours
	useDisk         = "disk"      // Restart needs it.
	useLatency      = "latency"   // up to 20 ms
	useSlots        = "slots"     // one or two handler slots
	useRate         = "rate"      // RateLimit
	useExpiry       = "retention" // Finished jobs expire after two minutes.
	useSeveral      = "nodes"     // more than one member
	useMixed        = "mixed"     // members with different handlers
	useBatches      = "batch"     // jobs.StartBatch, also for children
	useOutcomes     = "outcome"   // traps between the return of a job and the write of its result
	useBroadcasts   = "all"
	useQueuedEvents = "queued-events" // the operations on queued messages, applied to events
	usePool         = "pool"          // SharedLimit
	useLax          = "lax"           // members with different values for ClusterLimit
	useLate         = "late"          // The sender starts before any member has ever joined.
)

// listChances returns the percentage of seeds that enable each feature.
func listChances() map[string]int {
	chances := map[string]int{
		string(Start):           85,
		string(Schedule):        25,
		string(Trap):            75,
		string(Restart):         100,
		string(FillStream):      35,
		string(FillAccount):     25,
		string(Backup):          20,
		string(Poison):          10,
		string(AwaitAny):        30,
		string(Push):            30,
		string(TryStep):         25,
		string(Cleanup):         30,
		string(SkipUndo):        15,
		string(Undo):            30,
		useMailbox:              17,
		useLimitedMail:          55,
		useStorm:                25,
		useDeadline:             25,
		useHours:                8,
		useDisk:                 12,
		useLatency:              75,
		useExpiry:               25,
		useSeveral:              75,
		useIncidents:            10,
		useBacklog:              12,
		usePausedMail:           10,
		useHotKey:               10,
		useBatches:              20,
		useOutcomes:             20,
		useMixed:                30,
		useBroadcasts:           25,
		useQueuedEvents:         70,
		usePool:                 15,
		string(Rush):            25,
		useShares:               15,
		useLax:                  20,
		useLate:                 8,
		useChurn:                20,
		useFallingDue:           20,
		string(FloodEvents):     15,
		string(RestartInWindow): 10,
		string(Bulk):            10,
		string(Advance):         3,
	}
	for _, name := range slices.Concat(
		names(Send, Publish, Get, Signal, Cancel, CancelTree, Retry, Delete, Redo, Unschedule),
		names(Pause, PauseNode, Drop, DropAll, Abort, RunNow, DeadLetter, Replay, DropDead, Rewind, Skip),
		names(Kill, Leave, Cut, Silence, Freeze),
		names(Work, Fail, Panic, Snooze, RetryAfter, Permanent),
		names(Reject, Step, Steps, Sleep, AwaitSignal, StartChildren, AwaitChildren),
		names(Coalesce, Reusable),
		names(useAny, useKeys, useLimitedKeys, useLanes, useDelays, useRepeats, useFaults, useFocus, useSlots, useRate),
	) {
		chances[name] = 55
	}
	maps.Copy(chances, listWorldChances())
	maps.Copy(chances, listCoreChances())
	return chances
}

func names[T ~string](all ...T) (list []string) {
	for _, name := range all {
		list = append(list, string(name))
	}
	return list
}

// Features overrides which features a seed enables. The zero value overrides none.
type Features struct {
	forced map[string]bool
	only   bool
}

// ParseFeatures parses a comma-separated list such as "lane,kill,no-disk". If it begins with "only", the features that
// it does not name are off.
func ParseFeatures(list string) (Features, error) {
	f := Features{forced: map[string]bool{}}
	chances := listChances()
	for i, word := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' }) {
		if i == 0 && word == "only" {
			f.only = true
			continue
		}
		name, off := strings.CutPrefix(word, "no-")
		if _, known := chances[name]; !known {
			return f, fmt.Errorf("unknown feature %q: use %s", name, strings.Join(slices.Sorted(maps.Keys(chances)), ", "))
		}
		f.forced[name] = !off
	}
	return f, nil
}

// choose returns the features that are on for a seed. Each is drawn on its own, so a new feature changes only the
// programs that have it.
func (f Features) choose(seed uint64) map[string]bool {
	on := map[string]bool{}
	for name, chance := range listChances() {
		random := rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, seed, name))))
		on[name] = random.IntN(100) < chance && !f.only
	}
	if len(f.forced) > 0 { // These two would turn off features that the caller may have asked for.
		on[string(Advance)] = false
		on[useLate] = false
	}
	on[useHours] = on[useHours] && !f.forced[useCluster]
	maps.Copy(on, f.forced)
	if on[string(Advance)] {
		maps.DeleteFunc(on, func(name string, _ bool) bool { return !slices.Contains(listSkippable(), name) })
	}
	on[string(Restart)] = on[string(Restart)] && on[useDisk]
	on[string(Schedule)] = on[string(Schedule)] && !on[useHours] // A day has too many ticks.
	on[string(Publish)] = on[string(Publish)] && !on[useLate]    // A subscription begins when it joins.
	return on
}

// listSkippable returns the features whose waits [Advance] can skip. Those of keys, limits and signals are not among them.
func listSkippable() []string {
	return slices.Concat(
		names(Advance, Start, Send, Publish),
		names(Fail, Panic, Snooze, RetryAfter, Permanent, Reject, Step, Sleep, StartChildren, AwaitChildren),
		names(useAny, useMailbox, useBroadcasts, useDelays, useSeveral, useMixed, useSlots),
	)
}
