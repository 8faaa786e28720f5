package keys

import (
	"context"
	"errors"
	"testing"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// A worker takes messages from the latest dispatcher only, and each of them once at a time.
func TestWorkerBegins(t *testing.T) {
	w := worker{}
	for _, c := range []struct {
		assignment
		want runStatus // empty: it runs
	}{
		{assignment{Term: 5, Seq: 1}, ""},
		{assignment{Term: 5, Seq: 2}, ""},
		{assignment{Term: 5, Seq: 1}, statusRefused},
		{assignment{Term: 4, Seq: 3}, statusSuperseded},
		{assignment{Term: 6, Seq: 1}, statusRefused},
		{assignment{Term: 5, Seq: 4}, statusSuperseded},
		{assignment{Term: 4, Seq: 3, Partition: 1}, ""},
		{assignment{Term: 9, Seq: 3, Partition: msgstore.Partitions}, statusSuperseded},
		{assignment{Term: 9, Seq: 3, Partition: -1}, statusSuperseded},
	} {
		if r, v := w.registerRun(t.Context(), c.assignment); v.Is != c.want || (r != nil) != (c.want == "") {
			t.Errorf("%+v: %q", c.assignment, v.Is)
		}
	}
}

// A node runs messages of a key one after the other, and tells soon which ones are done.
func TestWorkerRunsMany(t *testing.T) { natstest.Bubble(t, testWorkerRunsMany) }

func testWorkerRunsMany(t *testing.T) {
	l := newLab(t)
	ran, end := make(chan *handler.Message, 10), make(chan struct{})
	n := l.join(t, "n", func(_ context.Context, m *handler.Message) error {
		ran <- m
		switch m.ID {
		case "fails":
			return errors.New("no luck")
		case "slow":
			<-end
		}
		return nil
	})
	key := keysOf(3, 1)[0]
	n.runner.Pause() // the dispatcher gets nothing done
	var seqs []uint64
	for _, id := range []string{"1", "2", "slow", "3", "fails", "4"} {
		n.send(t, key, id)
		m, _, err := read.Get(t.Context(), n.nc, n.stream, read.Query{LastBySubj: "catga.test.key.3"})
		if err != nil {
			t.Fatal(err)
		}
		seqs = append(seqs, m.Seq)
	}
	call := func(handle handler.Func, seqs ...uint64) (v runResult) {
		a, err := handle(t.Context(), &handler.Message{Data: encodeJSON(assignment{
			Partition: 3, Term: 1 << 60, Kind: "k", Seq: seqs[0], Next: encodeDeltas(seqs[1:]), Fence: 10,
		})})
		if err != nil {
			t.Error(err)
		}
		return decodeJSON[runResult](a.Data)
	}
	call(n.worker.handleStatus, seqs[0]) // from now on, it takes nothing from the dispatcher
	n.runner.Resume()
	if v := call(n.worker.handleRun, seqs[:4]...); v.Is != statusRunning || v.Seq != seqs[2] || v.Slots != 16 {
		t.Errorf("while the third one runs: %+v", v)
	}
	close(end)
	if v := call(n.worker.handleStatus, seqs[2]); v.Is != statusDone {
		t.Errorf("when it has ended: %+v", v)
	}
	if v := call(n.worker.handleRun, seqs[3:]...); v.Is != statusFailed || v.Seq != seqs[4] {
		t.Errorf("the second one fails: %+v", v)
	}
	if v := call(n.worker.handleStatus, seqs[4]); v.Is != statusFailed || v.Pause == 0 {
		t.Errorf("a dispatcher that asks late hears %+v", v)
	}
	for i, want := range []uint64{10, 11, 12, 10, 11} {
		if m := receive(t, ran); m.Seq != seqs[i] || m.Fence != want {
			t.Errorf("%s has run with fence %d", m.ID, m.Fence)
		}
	}
	if len(ran) > 0 {
		t.Errorf("%s has run after one that failed", (<-ran).ID)
	}
}

// A dispatcher that awaits a run must not get the failure of the attempt before it, which it would count again.
func TestARefusalReplacesTheEarlierFailure(t *testing.T) {
	w, o := worker{}, assignment{Term: 1, Seq: 7}
	for _, status := range []runStatus{statusFailed, statusRefused, statusFailed, statusStopped} {
		run, _ := w.registerRun(t.Context(), o)
		run.Is = status
		w.finishRun(o, run)
		reply, err := w.handleStatus(t.Context(), &handler.Message{Data: encodeJSON(o)})
		if got := decodeJSON[runResult](reply.Data).Is; got != status || err != nil {
			t.Errorf("after %q, the worker reports %q: %v", status, got, err)
		}
	}
}
