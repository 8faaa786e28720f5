package program

import (
	"math/rand/v2"
	"slices"
)

// World is where a program runs. None of these conditions is a fault, so every guarantee holds under all of them.
type World struct {
	// Servers is the size of the NATS cluster, whose servers are numbered from 1. Zero means a standalone server.
	Servers int `json:",omitempty"`
	// Embedded puts each member into one process with the server of the same number. It needs Program.Disk.
	Embedded bool `json:",omitempty"`
	// ElectionTimeout is that of all servers, which announce it as embedded ones do. Zero means a stock nats-server.
	ElectionTimeout Duration `json:",omitempty"`
	// Small is a server that cannot reserve [HugeStream], unlike the others.
	Small int `json:",omitempty"`
	// Links has the maximum latencies of the processes whose links are faster than Program.Latency.
	Links map[int]Duration `json:",omitempty"`
	// Clocks has how far the wall clocks of processes are ahead.
	Clocks map[int]Duration `json:",omitempty"`
	// Subscriber is a wildcard to which another client subscribes. It never replies.
	Subscriber string `json:",omitempty"`
	// NoExitProof makes a crash look like a lost connection, as it does on NATS without accounts.
	NoExitProof bool `json:",omitempty"`
	// Alarms gives the members the timer of Linux for their leases, which they otherwise poll.
	Alarms bool `json:",omitempty"`
	// Turns makes two members of a work queue take turns at pulling, as more than 32 do. It needs Servers.
	Turns bool `json:",omitempty"`
}

// NeedsMachines reports whether the program runs only on the patched runtime.
func (w World) NeedsMachines() bool { return w.Servers > 0 || len(w.Clocks) > 0 }

// NextServer returns the server from which [CutPair] separates a server.
func (w World) NextServer(number int) int { return number%w.Servers + 1 }

// The faults of the server Op.Server in a cluster. Only one of them is in progress at a time.
const (
	CrashServer   Verb = "crash-server"
	RestartServer Verb = "restart-server" // a graceful shutdown
	ReplaceServer Verb = "replace-server" // It crashes, and returns without its data.
	CutRoutes     Verb = "cut-routes"     // Its routes break, and its clients stay. Raft resumes Op.After later than messages.
	CutPair       Verb = "cut-pair"       // Only its route to the next server breaks.
	SplitServers  Verb = "split-servers"  // Of five servers, it and the next one lose their routes to the others.
	IsolateServer Verb = "isolate-server" // Its routes fall silent, and its clients stay.
	LagServer     Verb = "lag-server"     // It hears the other servers Op.After late.
	FillServer    Verb = "fill-server"    // It reaches its own storage limit.
	HangDisk      Verb = "hang-disk"      // Its writes block, and it keeps answering.
	StepDown      Verb = "step-down"      // It hands over everything that it leads.
)

const (
	// Hold is the fault that delays everything that one process sends, while the process keeps receiving.
	Hold Verb = "hold"
	// HoldConnections is like Hold, but spares new connections. Only saved cases use it.
	HoldConnections Verb = "hold-connections"
	// Resize is the operation that sets the size limit of the stream Op.Name to Op.Value MiB.
	Resize Verb = "resize"
	// HugeStream is the largest Op.Value of [Resize].
	HugeStream = 32 << 10
)

func listServerFaults() []Verb {
	return []Verb{CrashServer, RestartServer, ReplaceServer, CutRoutes, IsolateServer, LagServer, FillServer, StepDown, HangDisk}
}

// IsServerFault reports whether v strikes one server of a cluster.
func (v Verb) IsServerFault() bool {
	return v == CutPair || v == SplitServers || slices.Contains(listServerFaults(), v)
}

// The features of the world. Each of its verbs is a feature too.
const (
	useCluster    = "cluster" // three servers
	useFive       = "five"    // five instead of three
	useEmbedded   = "embedded"
	useSmall      = "small-server"
	useSlowLink   = "slow-link" // up to 300 ms
	useClocks     = "clock"
	useSubscriber = "subscriber"
	useNoProof    = "unproven"
	useAlarms     = "alarm"
	useTurns      = "turns"
	useContention = "contend" // All processes act on one job at the same time.
)

func listWorldChances() map[string]int {
	chances := map[string]int{
		useCluster:           64,
		useFive:              7,
		useEmbedded:          15,
		useSmall:             40,
		useSlowLink:          20,
		useClocks:            15,
		useSubscriber:        15,
		useNoProof:           30,
		useAlarms:            60,
		useTurns:             50,
		string(SplitServers): 70,
		useContention:        35,
		string(Grow):         25,
		useLongFault:         15,
		string(CutPair):      30,
		string(LoseDisks):    25,
		string(CrashAll):     15,
		string(Hold):         40,
		string(Resize):       25,
	}
	chances[string(WipeBesideLaggard)] = 35
	chances[string(InterruptCatchUp)] = 25
	for _, verb := range listServerFaults() {
		chances[string(verb)] = 45
	}
	return chances
}

// addWorld places a finished program in a world, and inserts the operations and faults that belong to it. It has a
// random source of its own, so that a seed does the same work in every world.
func (g *generator) addWorld() {
	g.Rand = rand.New(rand.NewPCG(g.program.Seed, 5))
	g.chooseServers()
	g.chooseMachines()
	var ops []Op
	for _, op := range g.program.Ops {
		ops = append(ops, g.varyFault(op))
		if op.Batch == 0 {
			ops = append(ops, g.chooseContenders(op)...)
			ops = append(ops, g.chooseResize()...)
		}
	}
	g.program.Ops = ops
	g.addGrowth()
}

func (g *generator) chooseServers() {
	if !g.on[useCluster] || g.on[useHours] { // Hours of Raft heartbeats would take minutes.
		return
	}
	p := &g.program
	p.Servers = 3
	if g.on[useFive] {
		p.Servers = 5
	}
	if g.on[useSmall] {
		p.Small = 1 + g.IntN(p.Servers)
	}
	if g.on[useEmbedded] {
		p.Embedded = true
		switch p.Seed % 4 { // Clusters keep the default of the release that has created them.
		case 1, 2:
			p.ElectionTimeout = Second
		case 3:
			p.ElectionTimeout = 3 * Second / 2
		}
		p.Disk = true
		// A member can crash at any time, and NATS may lose data if a second server fails during a replacement.
		g.on[string(ReplaceServer)] = false
	}
}

func (g *generator) chooseMachines() {
	p := &g.program
	if g.on[useSlowLink] {
		slowest := g.IntN(p.Nodes + 1)
		p.Links = map[int]Duration{}
		for index := range p.Nodes + 1 {
			if index != slowest {
				p.Links[index] = pick(g, p.Latency, p.Latency, Millisecond, 40*Millisecond)
			}
		}
		p.Latency = pick[Duration](g, 50, 100, 100, 300) * Millisecond
	}
	if g.on[useClocks] {
		offset := pick(g, 2*Second, 45*Second, 10*Minute, 3*Hour) * pick[Duration](g, 1, -1)
		p.Clocks = map[int]Duration{1 + g.IntN(p.Nodes): offset}
	}
	if g.on[useSubscriber] {
		p.Subscriber = pick(g, ">", ">", "catga.>")
	}
	p.NoExitProof = g.on[useNoProof]
	p.Alarms = g.on[useAlarms]
	p.Turns = g.on[useTurns] && p.Servers > 0 && p.Nodes > 1
}

// varyFault turns some of the faults into those of the world.
func (g *generator) varyFault(op Op) Op {
	p := &g.program
	if !op.Do.IsFault() || op.Do == Outage {
		return op
	}
	// A cluster cannot lower a stream's limit between two writes, and embedded servers do not stop without their members.
	isImpossible := op.Do == FillStream || op.Do == Restart && p.Embedded
	isFallback := !g.on[string(op.Do)]
	if verb := pickEnabled(g, "", listServerFaults()...); p.Servers > 0 && verb != "" && (isImpossible || isFallback || g.oneIn(2)) {
		return g.chooseServerFault(verb, op.Wait)
	}
	if p.Servers > 0 && isImpossible || g.on[string(Hold)] && (isFallback || g.oneIn(4)) {
		return Op{Wait: op.Wait, Do: Hold, Node: op.Node, For: pick(g, Second, 2*Second, 3*Second, 8*Second)}
	}
	return op
}

func (g *generator) chooseServerFault(verb Verb, wait Duration) Op {
	op := Op{Wait: wait, Do: verb, Server: 1 + g.IntN(g.program.Servers), For: pick(g, Second, 3*Second, 8*Second, 20*Second)}
	switch verb {
	case CrashServer, RestartServer, ReplaceServer, HangDisk:
		g.program.Disk = true
	case CutRoutes:
		switch {
		case g.on[string(SplitServers)] && g.program.Servers == 5:
			op.Do = SplitServers
		case g.on[string(CutPair)]:
			op.Do = CutPair
		case g.program.Seed%2 == 0:
			op.After = 3 * Second
		}
	case LagServer:
		op.After = pick[Duration](g, 50, 300, 1500) * Millisecond
	case FillServer:
		op.For = pick(g, op.For, 90*Second)
	case StepDown:
		op.For = 0
	}
	return op
}

// chooseContenders sometimes follows an operation on a job with one from each process.
func (g *generator) chooseContenders(first Op) (ops []Op) {
	i := slices.IndexFunc(g.jobs, func(s Spec) bool { return s.ID == first.ID })
	if !g.on[useContention] || i < 0 || first.Do == Push {
		return nil
	}
	verbs := []Verb{Signal, Signal, Cancel, Retry, Delete, Get}
	odds := 12
	if job := g.jobs[i]; job.Performs(AwaitAny) || job.Performs(AwaitSignal) {
		verbs = []Verb{Signal, Signal, Push}
		odds = 2
	}
	if !g.oneIn(odds) {
		return nil
	}
	wait := pick(g, 0, 100*Millisecond, Second) // The job may need time to reach its wait.
	for _, node := range g.Perm(g.program.Nodes + 1) {
		op := Op{Wait: wait, Do: pickEnabled(g, Get, verbs...), Node: node, ID: first.ID}
		switch op.Do {
		case Signal:
			op.Name = pick(g, "a", "b")
		case Push:
			g.contendingPushes++
			op.Name = "p"
			op.Value = len(g.program.Ops) + g.contendingPushes // Other pushes have their positions as values.
		}
		ops = append(ops, op)
		wait = g.program.Latency * Duration(g.IntN(5))
	}
	return ops
}

func (g *generator) chooseResize() []Op {
	if !g.on[string(Resize)] || !g.oneIn(30) {
		return nil
	}
	return []Op{{
		Do:    Resize,
		Node:  g.IntN(g.program.Nodes + 1),
		Name:  pick(g, "work", "later", "keys", "jobs", "waits", "dead"),
		Value: pick(g, 64, 300, HugeStream, HugeStream),
	}}
}
