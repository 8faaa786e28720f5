package presence

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

func join[T any](c *clustertest.Cluster, id string) (d *Directory[T]) {
	c.Node(id, func(n *cluster.Node) { d = New[T](n, "users") })
	return d
}

func add[T any](t *testing.T, d *Directory[T], key string, value T) (remove func()) {
	t.Helper()
	remove, err := d.Add(key, value)
	must(t, err)
	return remove
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// describe returns a text such as "ann@a bob@b?", in which "?" marks an unready node.
func describe[T any](entries ...Entry[T]) string {
	var words []string
	for _, e := range entries {
		word := e.Key + "@" + e.Node
		if e.Unready {
			word += "?"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func expect[T any](t *testing.T, entries []Entry[T], want string) {
	t.Helper()
	if got := describe(entries...); got != want {
		t.Errorf("got the entries %.200q, want %q", got, want)
	}
}

func pass(d time.Duration) {
	time.Sleep(d) // The time is fake.
}

func TestEntriesLiveAsLongAsTheirNode(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		a := join[int](c, "a")
		b := join[int](c, "b")
		add(t, a, "room.5.ann", 1)
		add(t, b, "room.5.bob", 2)
		remove := add(t, b, "room.55.eve", 3)

		late := join[int](c, "late")
		must(t, late.Wait(t.Context()))
		expect(t, late.List(""), "room.5.ann@a room.5.bob@b room.55.eve@b")
		expect(t, late.List("room.5."), "room.5.ann@a room.5.bob@b")

		remove()
		remove()
		c.Kill("a")
		c.Settle()
		expect(t, late.List(""), "room.5.bob@b")

		must(t, b.node.Leave(t.Context()))
		c.Settle()
		expect(t, late.List(""), "")
	})
}

func TestSettleWaitsForPresence(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		a := join[int](c, "a")
		b := join[int](c, "b")
		c.Settle()

		loseChanges(a, func() { add(t, a, "ann", 1) })
		for range maxFetches {
			b.fetchSlots <- struct{}{}
		}
		time.AfterFunc(5*time.Second, func() { <-b.fetchSlots })

		c.Settle()
		expect(t, b.List(""), "ann@a")
	})
}

// loseChanges keeps the changes of f from being broadcast.
func loseChanges[T any](d *Directory[T], f func()) {
	d.setPublishing(false)
	defer d.setPublishing(true)
	f()
}

func TestNewerEntryWinsDespiteAWrongClock(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		a := join[int](c, "a")
		b := join[int](c, "b")
		a.table.nextStamp(time.Now().Add(3 * time.Hour).UnixMicro())

		add(t, a, "ann", 1)
		c.Settle()
		add(t, b, "ann", 2)
		c.Settle()

		expect(t, a.Lookup("ann"), "ann@b ann@a")
		expect(t, b.Lookup("ann"), "ann@b ann@a")
	})
}

func TestUndecodableValueHidesNoEntry(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		c := clustertest.New(t)
		a := join[any](c, "a")
		add[any](t, a, "ann", "text")
		add[any](t, a, "bob", 7)

		b := join[int](c, "b")
		c.Settle()
		if got := b.List(""); len(got) != 2 || got[0].Value != 0 || got[1].Value != 7 {
			t.Errorf("got %+v, want ann with 0 and bob with 7", got)
		}
	})
}

func TestAddRefusesBadEntries(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		d := join[any](clustertest.New(t), "a")
		for _, bad := range []struct {
			key   string
			value any
			want  string
		}{
			{"", 1, "non-empty"},
			{"\xff", 1, "UTF-8"},
			{strings.Repeat("k", maxKeyBytes+1), 1, "the key has 1001 bytes"},
			{"k", strings.Repeat("v", maxValueBytes), "the value has 16386 bytes"},
			{"k", math.NaN(), "NaN"},
		} {
			if _, err := d.Add(bad.key, bad.value); err == nil || !strings.Contains(err.Error(), bad.want) {
				t.Errorf("Add(%.10q) = %v, want an error with %q", bad.key, err, bad.want)
			}
		}
		expect(t, d.List(""), "")
	})
}

func TestEntriesOfANodeAreLimited(t *testing.T) {
	natstest.Slow(t)
	runLab(t, func(t *testing.T, l *lab) {
		d := l.prepare("a")
		var remove func()
		for range maxEntries {
			remove, _ = d.Add("k", "")
		}

		if _, err := d.Add("k", ""); !errors.Is(err, cluster.ErrFull) {
			t.Errorf("Add() = %v, want ErrFull", err)
		}
		remove()
		add(t, d, "k", "")
	})
}

func TestNewPanicsOnMistakes(t *testing.T) {
	runLab(t, func(t *testing.T, l *lab) {
		expectPanic := func(n *cluster.Node, name, want string) {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("New(%q) panics with %q, want %q", name, got, want)
				}
			}()
			New[int](n, name)
		}
		expectPanic(l.prepare("a").node, "a.>", "syntax")
		expectPanic(l.prepare("b").node, "users", "twice")
		expectPanic(l.join("c").node, "rooms", "too late")
	})
}

// watch returns a function that checks the next event.
func watch[T any](t *testing.T, d *Directory[T], prefix string) func(cluster.EventKind, string) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	next, stop := iter.Pull(d.Watch(ctx, prefix))
	t.Cleanup(stop)
	t.Cleanup(cancel)

	return func(kind cluster.EventKind, entry string) {
		t.Helper()
		if e, _ := next(); e.Kind != kind || describe(e.Entry) != entry {
			t.Fatalf("got the event %v %s, want %v %s", e.Kind, describe(e.Entry), kind, entry)
		}
	}
}

func TestSlowWatcherTakesBoundedMemory(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		d := join[int](clustertest.New(t), "a")
		remove := add(t, d, "room.ann", 1)
		expectEvent := watch(t, d, "room.")
		expectEvent(cluster.Joined, "room.ann@a")
		expectEvent(cluster.Synced, "@")

		for range 1000 {
			add(t, d, "room.eve", 1)()
		}
		add(t, d, "other", 1)
		add(t, d, "room.bob", 1)
		remove()

		if got := len(d.watchers[len("room.")]["room."].log); got > 2*minCompaction {
			t.Errorf("%d events are pending, want at most %d", got, 2*minCompaction)
		}
		expectEvent(cluster.Joined, "room.bob@a")
		expectEvent(cluster.Left, "room.ann@a")
	})
}
