package program

import (
	"math/rand/v2"
	"slices"
)

// The operations of the churn, in which pods come and go under a limit on consumers. They run after the program, one at a
// time and on a server of their own. Op.Node is the number of the pod, and a pause of Op.For follows each.
const (
	JoinPod        Verb = "join-pod"        // Op.Name is [Anonymous] for a pod without Config.Node, or [NoMail].
	InterruptJoin  Verb = "interrupt-join"  // The pod crashes just as it creates or updates its broadcast consumer.
	LeavePod       Verb = "leave-pod"       // a graceful shutdown
	KillPod        Verb = "kill-pod"        // a crash
	TellPods       Verb = "tell-pods"       // a broadcast to Spec.Zone, with the delay Spec.After
	RestartBroker  Verb = "restart-broker"  // The server restarts under the running pods.
	LimitConsumers Verb = "limit-consumers" // There is space for the consumers of Op.Value pods.
)

const (
	// Anonymous is the Op.Name of a pod that gets a new ID with each process.
	Anonymous = "anonymous"
	// NoMail is the Op.Name of a named pod whose process has cluster.MailNone.
	NoMail = "no-mail"
	// Nowhere is a zone that no node has.
	Nowhere = "nowhere"

	useChurn = "churn"
)

// IsChurn reports whether v is an operation of the churn.
func (v Verb) IsChurn() bool {
	return slices.Contains([]Verb{JoinPod, InterruptJoin, LeavePod, KillPod, TellPods, RestartBroker, LimitConsumers}, v)
}

// HasChurn reports whether a program has a churn. Its members then set Config.OnMissedBroadcasts too.
func (p Program) HasChurn() bool { return p.Does(JoinPod) }

// addChurn appends a churn of three named pods and two anonymous ones. The last named one changes its mail policy.
func (g *generator) addChurn() {
	if !g.on[useChurn] {
		return
	}
	const namedPods, pods = 3, 5
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 43))
	ops := []Op{{Do: LimitConsumers, Value: pick(g, 2, 3, 3, 4)}}

	isRunning := map[int]bool{}
	for range 15 + g.IntN(20) {
		op := Op{Node: 1 + g.IntN(pods)}
		switch {
		case g.oneIn(3):
			op = Op{Do: TellPods, After: pick(g, 0, 0, 20*Second), Zone: pick(g, "", "", "", ZoneOf(1), Nowhere)}
		case g.oneIn(10):
			op = Op{Do: RestartBroker}
		case isRunning[op.Node]:
			op.Do = pick(g, LeavePod, LeavePod, KillPod)
		default:
			op.Do = pick(g, JoinPod, JoinPod, JoinPod, InterruptJoin)
		}

		if op.Node > namedPods {
			op.Name = Anonymous
		}
		op.For = pick(g, 0, 0, 0, 0, 5*Second, 5*Second, 70*Second, 130*Second)
		isRunning[op.Node] = op.Do == JoinPod
		ops = append(ops, op)
	}

	for i, op := range ops {
		if op.Do == JoinPod && op.Node == namedPods && g.oneIn(2) {
			ops[i].Name = NoMail
		}
	}
	g.program.Ops = append(g.program.Ops, ops...)
}
