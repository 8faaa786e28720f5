package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

func TestWorkOfAKilledNodeMoves(t *testing.T) {
	w := newWorld(t)
	sender := w.join(t, "sender", nil)
	p, q := w.spawn(t, "p", "test.slow"), w.spawn(t, "q", "test.slow")
	sees(t, sender, "p and q", online("p", "q"))
	const tasks = 32
	for i := range tasks {
		if err := sender.Send(bounded(t), cluster.Any(), slow{Text: fmt.Sprint(i), MS: 1000}); err != nil {
			t.Fatal(err)
		}
	}
	// Both have begun, so that the killed one has work.
	for _, one := range []*process{p, q} {
		if line := one.next(t); line.Event != "begun" {
			t.Fatalf("%+v", line)
		}
	}
	defer natstest.RequireReleases(t, sender.Conn())()
	begin := time.Now()
	p.Kill()
	begun, done := map[string]bool{}, map[string]bool{}
	for line := range p.lines {
		begun[line.Text] = true
		if line.Event == "done" {
			done[line.Text] = true
		}
	}
	moved := 0
	for len(done) < tasks {
		line := q.next(t)
		if line.Event == "ended" {
			t.Fatal("q has ended")
		}
		if line.Event == "begun" && begun[line.Text] && !done[line.Text] {
			moved++
			t.Logf("task %s moved %v after the kill", line.Text, time.Since(begin).Round(time.Millisecond))
		}
		if line.Event == "done" {
			done[line.Text] = true
		}
	}
	if moved == 0 {
		t.Error("the killed node had no work: this shows nothing")
	}
	if took := time.Since(begin); took > soon {
		natstest.Latef(t, "all work was done %v after the kill", took)
	}
	noDeadLetters(t, sender)
}

// TestMessagesToALostNode: what becomes of them is the node's choice, unless a
// selector had chosen the node.
func TestMessagesToALostNode(t *testing.T) {
	w := newWorld(t)
	begun := make(chan string, 10)
	blocks := func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[note]) error {
			begun <- n.ID()
			<-ctx.Done()
			return context.Cause(ctx)
		})
	}
	sender := w.join(t, "sender", nil)
	var crashes []func()
	for id, mail := range map[string]cluster.MailPolicy{
		"keeps": cluster.MailKeep, "gives": cluster.MailReroute, "discards": cluster.MailDeadLetter, "chosen": cluster.MailKeep,
	} {
		_, crash := w.crasher(t, cluster.Config{Node: id, Mail: mail, Metadata: metadata("for", id)}, blocks)
		crashes = append(crashes, crash)
	}
	sees(t, sender, "all", online("keeps", "gives", "discards", "chosen"))
	for _, id := range []string{"keeps", "gives", "discards"} {
		if err := sender.Send(bounded(t), cluster.To(id), note{"to " + id}); err != nil {
			t.Fatal(err)
		}
	}
	if err := sender.Send(bounded(t), cluster.Any(cluster.Where("for=chosen")), note{"to the chosen"}); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		receive(t, begun, "a handler begins")
	}
	got := make(chan received, 10)
	joined(t, w.nodeOver(t, w.dial(t), cluster.Config{Node: "other", Metadata: metadata("for", "chosen")}, notes(got)))
	sees(t, sender, "the other one", online("other"))
	for _, crash := range crashes {
		crash()
	}
	sees(t, sender, "the crash", offline("keeps", cluster.ReasonCrashed))
	if got, want := collect(t, got, 2), []string{"other to gives", "other to the chosen"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if d := deadLetters(t, sender, "test.note", 1)[0]; string(d.Message.Data) != `{"Text":"to discards"}` {
		t.Errorf("%+v", d)
	}
	// The messages of the last one wait for its return, with what is sent meanwhile.
	if err := sender.Send(bounded(t), cluster.To("keeps"), note{"while away"}); err != nil {
		t.Fatal(err)
	}
	if err := sender.Send(bounded(t), cluster.Nodes("keeps", "other"), note{"to both"}); err != nil {
		t.Fatal(err)
	}
	if got := collect(t, got, 1); got[0] != "other to both" {
		t.Errorf("%q", got)
	}
	w.join(t, "keeps", notes(got))
	if got, want := collect(t, got, 3), []string{"keeps to both", "keeps to keeps", "keeps while away"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// The only node that matches the selector of a message crashes. The message waits for another one, though the crashed
// node has no name, so nothing else waits for it.
func TestSelectedMessageWaitsForAMatch(t *testing.T) {
	natstest.Slow(t)
	w := newWorld(t)
	begun, got := make(chan string, 10), make(chan received, 10)
	n := w.join(t, "other", notes(got))
	_, crash := w.crasher(t, cluster.Config{Metadata: metadata("zone", "a")}, func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[note]) error {
			begun <- n.ID()
			<-ctx.Done()
			return context.Cause(ctx)
		})
	})
	sees(t, n, "both", func(v cluster.View) bool { return len(v.Members) == 2 })
	if err := n.Send(bounded(t), cluster.Any(cluster.Where("zone=a")), note{"patient"}); err != nil {
		t.Fatal(err)
	}
	receive(t, begun, "the handler begins")
	crash()
	sees(t, n, "the crash", func(v cluster.View) bool { return len(v.Members) == 1 })
	time.Sleep(2 * time.Second) // the message has nowhere to go
	noDeadLetters(t, n)
	joined(t, w.nodeOver(t, w.dial(t), cluster.Config{Node: "next", Metadata: metadata("zone", "a")}, notes(got)))
	if got := collect(t, got, 1); got[0] != "next patient" {
		t.Error(got)
	}
}

// A node restarts again and again while messages wait for it. None of them counts as one that crashes it.
func TestRestartsWhileMessagesWait(t *testing.T) {
	w := newWorld(t)
	const messages = 60
	var ran atomic.Int32
	run := make(chan struct{})
	register := func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, _ *cluster.Msg[note]) error {
			select {
			case <-run:
				ran.Add(1)
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}, cluster.Concurrency(1))
	}
	n, sender := w.join(t, "n", register), w.join(t, "sender", nil)
	sees(t, sender, "n", online("n"))
	for i := range messages {
		if err := sender.Send(bounded(t), cluster.To("n"), note{fmt.Sprint(i)}); err != nil {
			t.Fatal(err)
		}
	}
	for range 10 { // more than the crashes after which a message is a dead letter
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = w.join(t, "n", register)
		time.Sleep(100 * time.Millisecond) // it takes some messages
	}
	close(run)
	natstest.Eventually(t, "all have run", func() bool { return ran.Load() >= messages })
	for l, err := range sender.DeadLetters().List(bounded(t), "") {
		t.Errorf("%+v, %v", l, err)
	}
}

func TestLeaveFinishesWhatRuns(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 100)
	begun, finish := make(chan string, 10), make(chan struct{})
	leaves := w.join(t, "leaves", func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[note]) error {
			begun <- m.Body.Text
			<-finish
			// A handler may still send and call.
			_, err := cluster.Call(ctx, n, cluster.Any(), echo{})
			return errors.Join(err, n.Send(ctx, cluster.To("stays"), note{"from the handler"}))
		}, cluster.Concurrency(1))
		cluster.HandleCall(n, func(context.Context, *cluster.Msg[hang]) (echoed, error) {
			begun <- "call"
			<-finish
			return echoed{Node: "leaves"}, nil
		})
	})
	if err := leaves.Send(bounded(t), cluster.Any(), note{"begun"}); err != nil {
		t.Fatal(err)
	}
	receive(t, begun, "the message")
	stays := w.join(t, "stays", func(n *cluster.Node) {
		notes(got)(n)
		handlers["test.echo"](n, func(said) {})
	})
	sees(t, leaves, "the other one", online("stays"))
	sees(t, stays, "the one that leaves", online("leaves"))
	answer := make(chan error, 1)
	go func() {
		_, err := cluster.Call(bounded(t), stays, cluster.To("leaves"), hang{})
		answer <- err
	}()
	receive(t, begun, "the call")

	left := make(chan error, 1)
	go func() { left <- leaves.Leave(bounded(t)) }()
	sees(t, stays, "that it leaves", func(v cluster.View) bool { m, _ := v.Member("leaves"); return m.State != cluster.Online })
	// New work goes elsewhere.
	if err := stays.Send(bounded(t), cluster.Any(), note{"new"}); err != nil {
		t.Fatal(err)
	}
	if got := collect(t, got, 1); got[0] != "stays new" {
		t.Errorf("%q", got)
	}
	select {
	case err := <-left:
		t.Errorf("Leave returned while handlers ran: %v", err)
	default:
	}
	close(finish)
	if err := receive(t, answer, "the answer of a node that leaves"); err != nil {
		t.Error(err)
	}
	if err := receive(t, left, "the end of Leave"); err != nil {
		t.Error(err)
	}
	if got := collect(t, got, 1); got[0] != "stays from the handler" {
		t.Errorf("%q", got)
	}
	if err := leaves.Send(bounded(t), cluster.Any(), note{}); !errors.Is(err, cluster.ErrClosed) {
		t.Errorf("send after Leave: %v", err)
	}
	if len(got)+len(begun) > 0 {
		natstest.Violationf(t, "%d messages ran twice", len(got)+len(begun))
	}
	noDeadLetters(t, stays)
}

func TestCloseEndsHandlers(t *testing.T) {
	w := newWorld(t)
	got := make(chan received, 100)
	begun, causes := make(chan struct{}), make(chan error, 1)
	closes := w.join(t, "closes", func(n *cluster.Node) {
		cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[note]) error {
			close(begun)
			<-ctx.Done()
			causes <- context.Cause(ctx)
			return context.Cause(ctx)
		})
	})
	if err := closes.Send(bounded(t), cluster.Any(), note{"unfinished"}); err != nil {
		t.Fatal(err)
	}
	receive(t, begun, "the message")
	w.join(t, "other", notes(got))
	if err := closes.Close(); err != nil {
		t.Error(err)
	}
	if err := receive(t, causes, "the end of the handler"); !errors.Is(err, cluster.ErrClosed) {
		t.Error(err)
	}
	if got := collect(t, got, 1); got[0] != "other unfinished" {
		t.Errorf("%q", got)
	}
}
