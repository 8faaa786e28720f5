//go:build long

package story

import (
	"flag"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // The compared weeks mostly wait for their processes.
	natstest.Main(m)
}

func TestOrdinaryWeek(t *testing.T) {
	t.Run("embedded", func(t *testing.T) { runOrdinaryWeek(t, embedServersWithTLS) })
	t.Run("balancer", func(t *testing.T) { runOrdinaryWeek(t, startServersBehindBalancer) })
	t.Run("jwt", func(t *testing.T) { runOrdinaryWeek(t, startServersWithJWT) })
}

// runOrdinaryWeek is the story. A step fails if there is an incident that it does not list: a reconnect, a failed operation, a
// redelivery, an ended term, a warning, a finding, a critical alert, or an operation whose median latency is ten times
// that of the trickle.
func runOrdinaryWeek(t *testing.T, start func(*testing.T) setup) {
	natstest.Scenario(t)
	w := newWeek(t, start(t))
	defer w.finishStep()

	w.step("three copies start", newConnection, taskMoved)
	w.start(0, 1, 2)
	w.useEveryFeature()
	w.awaitTasks()

	w.step("the service idles")
	time.Sleep(47 * time.Second) // The longest idle timers under a minute run for 45 s.
	atStart := w.countResources()

	w.step("a trickle begins, and continues all week")
	w.startTraffic()
	w.serveFor(16 * time.Second) // Of fewer than 40 requests, a copy would too often get an unfair share by chance.
	w.recordUsualLatencies()
	w.expectFairShares("call", "queue", "job")

	w.step("a burst of long work arrives")
	w.expectBurstIsShared(12)

	w.step("a batch has one bad message", deadLetterWarning)
	w.allowFromNowOn(finding("dead_new"), finding("kind_behind batch"))
	w.sendBatch(600) // It is still draining during the deployment.
	w.serveFor(4 * time.Second)
	w.expectFairShares("batch")

	w.step("a deployment without one cron job and one spread begins with a surge copy", newConnection, taskMoved)
	w.allowFromNowOn(finding("kind_stuck old-schedule"), finding("spread_stopped scrape"))
	w.hasOldFeatures = false
	w.start(3)
	w.awaitTasks()
	for i := range 3 {
		w.step("a copy is replaced", w.effectsOfCopyStop...)
		w.stop(i)
		w.start(i)
		w.awaitTasks()
		w.serveFor(2 * time.Second)
		w.expectAtMostTwoMovesPerTask()
	}

	w.step("the surge copy stops", newConnection, taskMoved, leaderMoved)
	w.stop(3)
	w.awaitTasks()

	scaleOutAndIn := func() {
		// Seven processes that start or stop together saturate a small machine.
		w.step("the service scales out by seven copies", newConnection, taskMoved, slowdown)
		w.start(3, 4, 5, 6, 7, 8, 9)
		w.awaitTasks()

		w.step("the additional copies share the work")
		w.serveFor(5 * time.Second)
		w.expectBurstIsShared(30) // It is still running when the copies stop.

		w.step("the service scales in", newConnection, taskMoved, slowdown)
		w.stop(3, 4, 5, 6, 7, 8, 9)
		w.awaitTasks()
		w.serveFor(2 * time.Second)
	}
	scaleOutAndIn()

	w.step("a NATS server stops for maintenance, and DNS loses all queries", w.effectsOfServerStop...)
	w.allowFromNowOn(finding("server_down"), finding("stream_degraded"), absentServerWarning)
	w.dns.SetLoss(1)
	w.stopServer(w.fleet)
	w.awaitTasks()
	w.serveFor(2 * time.Second)

	w.step("the server is away")
	w.serveFor(8 * time.Second)
	w.dns.SetLoss(0.1) // A new copy knows no address yet, so it needs some answers.
	scaleOutAndIn()
	w.dns.SetLoss(0)

	w.step("the server returns", w.effectsOfServerStart...)
	w.startServer(w.fleet)
	w.awaitTasks()
	w.serveFor(3 * time.Second)

	w.step("the week ends")
	w.stopTraffic()
	w.expectEverythingHandled()
	w.expectFairSharesOfWeek("key", "event") // Their workers are picked at random, so it takes many to judge that.
	w.expectResources(atStart)
}
