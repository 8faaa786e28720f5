package routing

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

const (
	kindHang = "hang" // a call that blocks in the victim and succeeds on other nodes
	kindMove = "move" // a durable message that blocks in the victim and succeeds on other nodes

	survivors = 3
	// inHand is the number of durable messages that the victim is handling when it is killed.
	inHand = 10
	// moveWait is the timeout for their redelivery to other nodes.
	moveWait = time.Minute
)

// victimConfig configures a victim. The victim reports its ID once it has joined, and the kind of each message whose
// handler starts.
type victimConfig struct{ URL, ID string }

var roleVictim = bench.AddRole("routing-victim", runVictim)

func runVictim(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	var cfg victimConfig
	if err := in.Decode(&cfg); err != nil {
		return err
	}
	var mu sync.Mutex
	say := func(word string) {
		mu.Lock()
		defer mu.Unlock()
		_ = out.Encode(word) // If the report is lost, the parent fails.
	}
	hang := func(ctx context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
		say(m.Body.Name)
		<-ctx.Done()
		return cluster.Raw{}, context.Cause(ctx)
	}
	var ends []func()
	defer func() {
		for _, end := range slices.Backward(ends) {
			end()
		}
	}()
	_, _, err := join(ctx, dialTo(cfg.URL), cfg.ID, &ends, func(n *cluster.Node) {
		n.HandleRaw(kindHang, hang)
		n.HandleRaw(kindMove, hang)
	})
	if err != nil {
		return err
	}
	say(cfg.ID)
	var nothing any
	return in.Decode(&nothing) // This blocks until the process is killed.
}

// arena is the fixture of the failover cases: one or three servers, a caller, the survivors, and a process per victim.
type arena struct {
	url    string
	caller *cluster.Node
	others []*cluster.Node
	moved  chan string // IDs of the messages that survivors handle
	rounds int
	ends   []func()
}

func killAll(ctx context.Context, out *bench.Printer, opts bench.Options, servers int) error {
	var a *arena
	for _, c := range []struct {
		name string
		once func(*arena, context.Context) (time.Duration, error)
		note string
	}{
		{caseInFlight, (*arena).inFlight, fmt.Sprintf("from SIGKILL until one of %d other nodes replies", survivors)},
		{caseMoved, (*arena).move, fmt.Sprintf("from SIGKILL until all %d messages run on %d other nodes", inHand, survivors)},
	} {
		if !opts.Wants(c.name) {
			continue
		}
		if a == nil {
			var err error
			if a, err = openArena(ctx, servers); err != nil {
				return err
			}
			defer a.close()
		}
		var took []float64
		for range opts.Rounds {
			d, err := c.once(a, ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			took = append(took, float64(d.Microseconds())/1e3)
		}
		out.Print(bench.Result{
			Suite: suiteName, Case: c.name, Servers: servers, Nodes: survivors + 2, Transport: tcp,
			Unit: "ms", LowerIsBetter: true, Note: c.note,
		}.Of(took))
	}
	return nil
}

func openArena(ctx context.Context, servers int) (a *arena, err error) {
	a = &arena{moved: make(chan string, 1024)}
	defer func() {
		if err != nil {
			a.close()
		}
	}()
	ss, err := bench.StartServers(servers)
	if err != nil {
		return a, err
	}
	a.ends = append(a.ends, ss.Close)
	a.url = ss.URL()
	for i := range survivors {
		n, _, err := join(ctx, dialTo(a.url), "other-"+strconv.Itoa(i), &a.ends, func(n *cluster.Node) {
			n.HandleRaw(kindHang, func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				return cluster.Raw{Data: []byte(n.ID())}, nil
			})
			n.HandleRaw(kindMove, func(_ context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
				a.moved <- m.ID
				return cluster.Raw{}, nil
			})
		})
		if err != nil {
			return a, err
		}
		a.others = append(a.others, n)
	}
	a.caller, _, err = join(ctx, dialTo(a.url), "caller", &a.ends, nil)
	return a, err
}

func (a *arena) close() {
	for _, end := range slices.Backward(a.ends) {
		end()
	}
}

// victim is a node in a process that will be killed.
type victim struct {
	id   string
	proc *bench.Process
}

// newVictim starts a victim and waits until every node sees it.
func (a *arena) newVictim(ctx context.Context) (*victim, error) {
	a.rounds++
	proc, err := bench.StartRole(roleVictim)
	if err != nil {
		return nil, err
	}
	v := &victim{"victim-" + strconv.Itoa(a.rounds), proc}
	if err := proc.Tell(victimConfig{a.url, v.id}); err != nil {
		proc.Kill()
		return nil, err
	}
	if err := v.await(v.id, 1); err != nil {
		proc.Kill()
		return nil, err
	}
	for _, n := range append(slices.Clone(a.others), a.caller) {
		if err := awaitHandlers(ctx, n, kindHang, survivors+1); err != nil {
			proc.Kill()
			return nil, err
		}
	}
	return v, nil
}

// await waits until the victim has reported word n times.
func (v *victim) await(word string, n int) error {
	for range n {
		var said string
		if err := v.proc.Hear(&said); err != nil {
			return fmt.Errorf("%s has exited: %w", v.id, err)
		}
		if said != word {
			return fmt.Errorf("%s reported %q instead of %q", v.id, said, word)
		}
	}
	return nil
}

// kill sends SIGKILL and returns the time of the kill. It reaps the process in the background.
func (v *victim) kill(wg *sync.WaitGroup) time.Time {
	at := time.Now()
	wg.Go(v.proc.Kill)
	return at
}

// inFlight kills the victim while it runs a call.
func (a *arena) inFlight(ctx context.Context) (time.Duration, error) {
	v, err := a.newVictim(ctx)
	if err != nil {
		return 0, err
	}
	var killing sync.WaitGroup
	defer killing.Wait()
	victimFirst := cluster.PickFunc(func(_ string, candidates []cluster.Member) string {
		for _, m := range candidates {
			if m.ID == v.id {
				return m.ID
			}
		}
		return candidates[0].ID
	})
	type outcome struct {
		answer cluster.Raw
		err    error
		at     time.Time
	}
	answered := make(chan outcome, 1)
	killing.Go(func() {
		r, err := a.caller.CallRaw(ctx, cluster.Any(), cluster.Raw{Name: kindHang}, cluster.Idempotent(), cluster.Pick(victimFirst))
		answered <- outcome{r, err, time.Now()}
	})
	if err := v.await(kindHang, 1); err != nil {
		v.proc.Kill()
		return 0, err
	}
	killed := v.kill(&killing)
	o := <-answered
	if o.err != nil {
		return 0, o.err
	}
	if len(o.answer.Data) == 0 {
		return 0, errAnswer
	}
	return o.at.Sub(killed), a.settle(ctx)
}

// move kills the victim while it handles durable messages.
func (a *arena) move(ctx context.Context) (time.Duration, error) {
	v, err := a.newVictim(ctx)
	if err != nil {
		return 0, err
	}
	var killing sync.WaitGroup
	defer killing.Wait()
	ready := func() error {
		// The kind is paused on the other nodes, so that the victim gets all messages.
		for _, n := range a.others {
			if err := n.Pause(kindMove); err != nil {
				return err
			}
		}
		for range inHand {
			if err := a.caller.Send(ctx, cluster.Any(), cluster.Raw{Name: kindMove}); err != nil {
				return err
			}
		}
		if err := v.await(kindMove, inHand); err != nil {
			return err
		}
		for _, n := range a.others {
			if err := n.Resume(kindMove); err != nil {
				return err
			}
		}
		return nil
	}
	if err := ready(); err != nil {
		v.proc.Kill()
		return 0, err
	}
	killed := v.kill(&killing)
	late := time.After(moveWait)
	seen := map[string]bool{}
	for len(seen) < inHand {
		select {
		case id := <-a.moved:
			seen[id] = true
		case <-late:
			return 0, fmt.Errorf("%w: %d of %d messages moved", errShort, len(seen), inHand)
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return time.Since(killed), a.settle(ctx)
}

// settle waits until the victim has disappeared from every view.
func (a *arena) settle(ctx context.Context) error {
	for _, n := range append(slices.Clone(a.others), a.caller) {
		if err := awaitHandlers(ctx, n, kindHang, survivors); err != nil {
			return err
		}
	}
	return nil
}
