package simulation

import (
	"context"
	"maps"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/jobs"
)

// coreHistory is what has happened to members, calls, locks, state and topics. Each of these has a file core_*_test.go
// with its operations and its rules.
type coreHistory struct {
	shareHistory
	rushHistory
	bankHistory
	ownerHistory
	presenceCopies []presenceCopy
	lives          []*process // all incarnations
	deaths         []death
	views          []finalView
	retired        []retiredMailbox
	answers        []answer
	terms          []*term
	applied        []entry
	receipts       []receipt
	cartRuns       []*run
	invoices       []*run              // Spec.ID is the operation that has started the job.
	startups       []*run              // Spec.ID is the schedule.
	logs           map[string][]string // the final values of package state by key, and the final topic under topicName
	logsErr        error
	coreRead       duration // when the views and the logs were read

	relayed    []relayedJob
	packedRuns []string // the IDs of the jobs

	sentLookups  []sentLookup
	repeatedRows []repeatedRow
	reminders    []reminder // those that were handled
}

// registerCore adds the handler for calls and the campaign of a member.
func (w *world) registerCore(p *process) {
	if w.Does(program.Call, program.Gather) {
		cluster.HandleCall(p.node, func(ctx context.Context, m *cluster.Msg[request]) (int, error) {
			return w.answerCall(ctx, p, m.Body)
		})
	}
	if w.Does(program.PushOrStart) {
		w.registerCarts(p)
	}
	w.registerShares(p)
	w.registerRush(p)
	w.registerSpread(p)
	w.registerReruns(p)
	if w.Does(program.Relay) || w.SendsWithState() {
		w.registerPacked(p)
	}
	if w.Does(program.RepeatRow) {
		w.registerReminders(p)
	}
	if w.SendsWithState() {
		w.registerStatements(p)
	}
	if w.Does(program.Resign) {
		cluster.Lead(p.node, election, func(ctx context.Context, t cluster.Term) error {
			return w.holdTerm(ctx, p, t, program.Op{Name: election, Value: 1, For: forever})
		})
		cluster.Lead(p.node, "slow-leader", resignSlowly)
	}
}

// startWatchers makes a process follow the members, the store and the topic until its node stops.
func (w *world) startWatchers(p *process) {
	defer p.enterMachine()()
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-p.node.Done()
		cancel()
	}()
	go w.watchMembers(ctx, p)
	if p.visitors != nil {
		go w.watchPresence(ctx, p.visitors)
	}
	if w.usesState() {
		go w.watchStore(ctx, p)
	}
	if usesBank(w.Program) {
		go w.watchBank(ctx, p)
	}
	if w.Does(program.Post) {
		go w.followTopic(ctx, p)
	}
}

// performCore carries out an operation of the core.
func (w *world) performCore(ctx context.Context, p *process, op program.Op) {
	switch op.Do {
	case program.JoinTwin:
		w.runTwin(op)
	case program.PushOrStart:
		w.pushToCart(ctx, p, op)
	case program.WeighKinds, program.WeighLanes, program.FillPool, program.PauseLane, program.Burst:
		w.performShares(p, op)
	case program.Rush:
		w.performRush(ctx, p, op)
	case program.SetTasks, program.AssignTasks, program.FailTask, program.FailReady, program.FailAllReady, program.OpenSession:
		w.performOwnerOp(p, op)
		sleep(op.For) // The cluster is not at rest until then.
	case program.Relay:
		w.relayJob(ctx, p, op)
	case program.RepeatRow:
		w.repeatRow(ctx, p, op)
	case program.Retire:
		w.retireMember(p, op)
	case program.Resign:
		w.dismissLeader()
	default:
		c := &call{Op: op}
		err := w.recordCall(p, c, func() error { return w.invokeCore(ctx, p, c) })
		if err == nil && isSending(c) {
			w.lookUpSentJob(ctx, p, c)
		}
	}
}

func (w *world) invokeCore(ctx context.Context, p *process, c *call) (err error) {
	switch c.Do {
	case program.Relabel:
		return p.node.SetMetadata(ctx, describeMember(p.index, c.ID))
	case program.Call:
		return callMember(ctx, p.node, c)
	case program.Gather:
		return gatherReplies(ctx, p.node, c)
	case program.Lock:
		go w.tryUnusedLock(p)
		return p.node.Lock(ctx, c.Name, func(ctx context.Context, t cluster.Term) error {
			return w.holdTerm(ctx, p, t, c.Op)
		}, cluster.Places(c.Value))
	case program.Update, program.Decline:
		return updateValue(ctx, p, c)
	case program.GetValue:
		return getValue(ctx, p, c)
	case program.Transact, program.Scan, program.Renew, program.GetSession:
		return invokeBank(ctx, p, c)
	case program.Replace:
		return replaceInvoice(ctx, p.node, c)
	case program.RunOnStart:
		return p.node.Schedule(ctx, c.Name, "0 0 1 7 *", startupTick{c.Name}, cluster.RunOnStart())
	case program.CancelCart, program.CancelInvoice:
		return jobs.Cancel(ctx, p.node, c.Name)
	case program.Post:
		return p.node.Send(ctx, cluster.Topic(topicName), post{c.ID})
	case program.ReadTopic:
		c.seen, err = readTopic(ctx, p.node)
		return err
	default:
		panic("unknown operation " + c.Do)
	}
}

// recordCore reads the views, the store and the topic of a cluster that is at rest.
func (w *world) recordCore() {
	w.recordOwners()
	w.recordPresence()
	w.recordBank()
	logs, err := w.readLogs()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logs = logs
	w.logsErr = err
	w.coreRead = now()
	for index := range w.Nodes + 1 {
		if p := w.processes[index]; p.isReady {
			w.views = append(w.views, finalView{p, p.node.View(), maps.Clone(p.watched)})
		}
	}
}
