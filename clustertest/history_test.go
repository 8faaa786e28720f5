package clustertest_test

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/clustertest"
	"github.com/catga/catga-go/internal/natstest"
)

// The log of a failed test says who has sent what to whom, and what became of it.
func TestFailedTestSaysWhatHappened(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		f := &fake{ctx: t.Context()}
		c := clustertest.New(f)
		n := c.Node("shop-1", shop(func(charge) error { return cluster.Permanent(errors.New("no such card")) }))
		send(t, n, cluster.Any(), place{"7"})
		c.Settle()
		c.Kill("shop-1")
		f.failed = true
		f.end()
		want := []string{
			`shop-1 sends order.place to Any(): {"Order":"7"}`, `shop-1, attempt 1: handled`,
			`shop-1 sends payment.charge to Any(): {"Order":"7","Cents":500}`, `shop-1, attempt 1: no such card`, `dead letter: no such card`,
			`shop-1 sends order.remind to Any(): {"Order":"7"}`, `due at 2000-01-02 00:00:0\d`,
			`shop-1 is killed`,
		}
		for i, line := range want {
			want[i] = regexp.QuoteMeta(line)
		}
		pattern := strings.ReplaceAll(strings.Join(want, `[^{]*\n[ 0-9.]+`), `\\d`, `\d`)
		if !regexp.MustCompile(pattern).MatchString(f.log) {
			t.Errorf("%s\nwant %s", f.log, pattern)
		}
	})
}

// A topic has followers and no handlers, so nothing is missing.
func TestHistoryOfATopic(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	c := clustertest.New(t)
	send(t, c.Node("shop-1", nil), cluster.Topic("orders"), place{"7"})
	if is := c.History(); !strings.HasSuffix(is, `shop-1 sends order.place to Topic(orders): {"Order":"7"}`) {
		t.Error(is)
	}
}

// If a cluster does not settle, the test fails and says what is missing.
func TestSettleSaysWhatIsMissing(t *testing.T) {
	clustertest.FakeTime(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		f := &fake{ctx: ctx}
		c := clustertest.New(f)
		free := make(chan bool)
		n := c.Node("shop-1", shop(func(charge) error { <-free; return nil }))
		send(t, n, cluster.Any(), charge{})
		settled := make(chan bool)
		go func() {
			defer close(settled) // Settle ends the goroutine
			c.Settle()
			t.Error("it has settled")
		}()
		<-settled
		if want := "clustertest: not settled after 20s: shop-1 is handling payment.charge\n"; f.log != want {
			t.Errorf("%q, want %q", f.log, want)
		}
		close(free)
		f.end()
	})
}

// A mistake in a test says what to do.
func TestMistakes(t *testing.T) {
	t.Parallel()
	natstest.Scenario(t)
	f := &fake{ctx: t.Context()}
	c := clustertest.New(f)
	for want, mistake := range map[string]func(){
		`there is no node "shop-1"`: func() { c.Kill("shop-1") },
		"start one with Node":       func() { c.DeadLetters() },
	} {
		ended := make(chan bool)
		go func() {
			defer close(ended) // the mistake ends the goroutine
			mistake()
		}()
		<-ended
		if !strings.Contains(f.log, want) {
			t.Errorf("%q, want %q", f.log, want)
		}
	}
	f.end()
}
