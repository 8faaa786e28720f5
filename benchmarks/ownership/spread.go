package ownership

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	spreadNodes = 5
	// idleWindow is a multiple of the periods of all background requests.
	idleWindow = 10 * time.Second
	// serverDowntime outlasts an election, and the time that the failure detector gives the clients of a lost server.
	serverDowntime = 13 * time.Second
)

// spreadCase is one size of a spread, with its targets. It prints a line for each of its figures.
type spreadCase struct {
	name             string
	tasks            int
	share            float64
	killedMS, moveMS float64
}

var spreadCases = []spreadCase{
	{name: caseSpread1k, tasks: 1000, share: 1.2, killedMS: 1500, moveMS: 500},
	{name: caseSpread10k, tasks: 10_000, share: 1.1, killedMS: 2500, moveMS: 2500},
}

// spreadFigure is a line of a spreadCase. No sample may exceed limit.
type spreadFigure struct {
	name, unit, note string
	limit            float64
}

func (c spreadCase) listFigures() []spreadFigure {
	return []spreadFigure{
		{"share", "x mean", "the largest share of five nodes", c.share},
		{"killed_ms", "ms", "from SIGKILL until the last task runs again", c.killedMS},
		{"joined_ms", "ms", "the longest time for which a task does not run", c.moveMS},
		{"left_ms", "ms", "the longest time for which a task does not run", c.moveMS},
		{"overlaps", "tasks", "runs that begin before the previous one has ended", 0},
		{"needless", "tasks", "restarts that involve no node that has come or gone", 0},
		{"server_lost", "tasks", "tasks that stop when one of three servers is killed", 0},
		// The limit allows for the jitter of the failure detector's traffic.
		{"idle", "msgs/s", "what the nodes send beyond the traffic with 50 tasks", 5},
	}
}

func listSpreadTargets() (targets []bench.Target) {
	for _, c := range spreadCases {
		for _, f := range c.listFigures() {
			targets = append(targets, bench.Target{
				Case: c.name + "_" + f.name, Says: fmt.Sprintf("at most %v %s in every round", f.limit, f.unit),
				Met: func(r bench.Result) bool { return r.Samples > 0 && r.Max <= f.limit },
			})
		}
	}
	return targets
}

// spreadRun is a fleet that runs the tasks of one spreadCase.
type spreadRun struct {
	*fleet
	history taskHistory
	samples map[string][]float64 // by the name of a figure
	notes   map[string]string    // likewise
}

func (r *run) startSpread(ctx context.Context, tasks int) (*spreadRun, error) {
	f := &fleet{run: r, tasks: tasks, events: make(chan event, 1<<17)}
	s := &spreadRun{fleet: f, history: make(taskHistory, tasks), samples: map[string][]float64{}, notes: map[string]string{}}
	f.hear = s.history.add
	for i := range spreadNodes {
		if _, err := f.start(i % len(r.servers.All())); err != nil {
			return s, err
		}
	}
	return s, s.awaitPlacement(ctx)
}

func (r *run) measureSpread(ctx context.Context, c spreadCase) error {
	baseline, err := r.measureIdleBaseline(ctx)
	if err != nil {
		return err
	}
	s, err := r.startSpread(ctx, c.tasks)
	defer s.close()
	if err != nil {
		return err
	}
	idle, err := s.measureIdleTraffic(ctx)
	if err != nil {
		return err
	}
	s.addSample("idle", idle-baseline)
	for range r.rounds(3) {
		if err := s.replaceNode(ctx, "killed_ms", func(n *node) error { s.kill(n); return nil }); err != nil {
			return err
		}
		if err := s.replaceNode(ctx, "left_ms", s.leave); err != nil {
			return err
		}
	}
	if len(r.servers.All()) > 1 {
		if err := s.loseEachServer(ctx); err != nil {
			return err
		}
	}
	s.addSample("overlaps", float64(s.history.summarize(time.Time{}, "").overlaps))
	for _, f := range c.listFigures() {
		if samples := s.samples[f.name]; len(samples) > 0 {
			r.print(bench.Result{
				Case: c.name + "_" + f.name, Nodes: spreadNodes, Unit: f.unit, LowerIsBetter: true, Note: f.note + s.notes[f.name],
			}.Of(samples))
		}
	}
	return nil
}

func (s *spreadRun) addSample(figure string, value float64) {
	s.samples[figure] = append(s.samples[figure], value)
}

func (r *run) measureIdleBaseline(ctx context.Context) (float64, error) {
	s, err := r.startSpread(ctx, 50)
	defer s.close()
	if err != nil {
		return 0, err
	}
	return s.measureIdleTraffic(ctx)
}

// measureIdleTraffic returns the messages per second that the nodes send, once the work of joining is over.
func (s *spreadRun) measureIdleTraffic(ctx context.Context) (float64, error) {
	var sent [2]int64
	for i := range sent {
		if err := pause(ctx, idleWindow); err != nil {
			return 0, err
		}
		reports, err := s.queryConnections(ctx)
		if err != nil {
			return 0, err
		}
		for _, e := range reports {
			sent[i] += e.N
		}
	}
	return float64(sent[1]-sent[0]) / idleWindow.Seconds(), nil
}

// queryConnections returns a hasSent event of each node.
func (s *spreadRun) queryConnections(ctx context.Context) (reports []event, _ error) {
	for _, n := range s.nodes {
		if err := n.proc.Tell(hasSent); err != nil {
			return nil, err
		}
	}
	for len(reports) < len(s.nodes) {
		e, err := s.next(ctx)
		if err != nil {
			return nil, err
		}
		if e.Is == hasSent {
			reports = append(reports, e)
		}
	}
	return reports, nil
}

// replaceNode stops the oldest node, and starts another one when its tasks have moved.
func (s *spreadRun) replaceNode(ctx context.Context, figure string, stop func(*node) error) error {
	old := s.nodes[0]
	err := s.measureMove(ctx, figure, func() (*node, error) { return old, stop(old) })
	if err == nil {
		err = s.measureMove(ctx, "joined_ms", func() (*node, error) { return s.start(old.server) })
	}
	s.addSample("share", float64(s.history.findLargestShare()*spreadNodes)/float64(s.tasks))
	return err
}

// measureMove records the effects of a change, which returns the node that comes or goes.
func (s *spreadRun) measureMove(ctx context.Context, figure string, change func() (*node, error)) error {
	// A random delay keeps the kills out of phase with the probes of the failure detector.
	if err := pause(ctx, time.Second+rand.N(time.Second)); err != nil {
		return err
	}
	begin := time.Now()
	n, err := change()
	if err == nil {
		err = s.awaitPlacement(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", figure, err)
	}
	moves := s.history.summarize(begin, n.id)
	s.addSample(figure, ms(moves.longestGap))
	s.addSample("needless", float64(moves.needless))
	return nil
}

// loseEachServer kills the servers in turn, which includes the leader of every bucket and the server of every node.
func (s *spreadRun) loseEachServer(ctx context.Context) error {
	for _, server := range s.servers.All() {
		begin := time.Now()
		server.Kill()
		if err := pause(ctx, serverDowntime); err != nil {
			return err
		}
		if err := server.Restart(); err != nil {
			return err
		}
		if err := s.awaitPlacement(ctx); err != nil {
			return err
		}
		reports, err := s.queryConnections(ctx)
		if err != nil {
			return err
		}
		// A node keeps its locks through an election only if it reaches a member on another server.
		members := map[string]int{s.nc.ConnectedServerName(): 1}
		for _, e := range reports {
			members[e.Server]++
		}
		stopped := s.history.summarize(begin, "").needless
		s.addSample("server_lost", float64(stopped))
		s.notes["server_lost"] += fmt.Sprintf("; %d with the members on %v", stopped, members)
	}
	return nil
}

// awaitPlacement waits until every task runs on its owner and nowhere else.
func (s *spreadRun) awaitPlacement(ctx context.Context) error {
	if err := s.complete(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		if err := pause(ctx, 200*time.Millisecond); err != nil {
			return fmt.Errorf("wait for the tasks to run on their owners: %w", err)
		}
		for range len(s.events) {
			s.history.add(<-s.events)
		}
		view := s.caller.View()
		if s.history.isPlaced(func(task int) string {
			owner, _ := view.Owner(spreadName, nameTask(task))
			return owner.ID
		}) {
			return nil
		}
	}
}
