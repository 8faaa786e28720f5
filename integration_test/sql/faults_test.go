package sql_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

var (
	faultsFor = flag.Duration("faults", 5*time.Second, "how long TestFaults breaks things, for each database")
	servers   = flag.Int("servers", 1, "how many NATS servers TestFaults has")
)

// Processes are killed and stopped, NATS and the database crash. In the end, the database shows that each committed
// transaction has sent its messages, no other has, and each message had its effect once and in its order.
func TestFaults(t *testing.T) { onEach(t, testFaults) }

func testFaults(t *testing.T, db *database) {
	var nats *natstest.Cluster
	if *servers == 1 {
		nats = &natstest.Cluster{Servers: []*natstest.Server{natstest.Start(t)}}
	} else {
		nats = natstest.StartCluster(t, *servers)
	}
	observer := newShop(t, db, nats.URL())
	n := observer.join(t, "test", nil)
	observer.createTables(t)
	db.exec(
		t, "CREATE TABLE accounts (id BIGINT PRIMARY KEY, n BIGINT NOT NULL, applied BIGINT NOT NULL)",
		"CREATE TABLE orders (id VARCHAR(100) PRIMARY KEY)", "CREATE TABLE effects (what VARCHAR(100), id VARCHAR(100))",
		"CREATE INDEX effects_id ON effects (id)",
	)
	for i := range accounts {
		db.exec(t, fmt.Sprintf("INSERT INTO accounts (id, n, applied) VALUES (%d, 0, 0)", i))
	}
	workers := make([]*worker, 3)
	for i := range workers {
		relay := []string{"main", "other"}[i%2] // so two nodes always send from one table
		workers[i] = &worker{URL: nats.URL(), ID: fmt.Sprint("w", i), DB: db.source, Relay: relay}
		workers[i].start(t)
	}
	if err := n.Wait(t.Context(), func(v cluster.View) bool { return len(v.Handlers(shipped{}.Kind())) == len(workers) }); err != nil {
		t.Fatal(err)
	}
	random, begin := rand.New(rand.NewPCG(natstest.Seed(), uint64(len(t.Name())))), time.Now() // other faults for each database
	rest := func(most int) { time.Sleep(time.Duration(random.IntN(most)) * time.Millisecond) } // Faults take time.
	for time.Since(begin) < *faultsFor {
		rest(4000)
		w, server := workers[random.IntN(len(workers))], nats.Servers[random.IntN(len(nats.Servers))]
		fault := []string{"kill a worker", "kill a worker", "stop a worker", "kill a NATS server", "crash the database server", "kill all workers"}[random.IntN(6)]
		t.Logf("%5.1f s: %s", time.Since(begin).Seconds(), fault)
		switch fault {
		case "kill a worker":
			w.process.Kill()
			rest(2000)
			w.start(t)
		case "stop a worker":
			w.process.Pause()
			rest(8000)
			w.process.Resume()
		case "kill a NATS server":
			server.Kill()
			rest(3000)
			server.Restart(t)
		case "crash the database server":
			if db.server == nil { // SQLite
				continue
			}
			if err := db.server.crash(); err != nil {
				t.Fatal(err)
			}
		case "kill all workers":
			for _, w := range workers {
				w.process.Kill()
			}
			for _, w := range workers {
				w.start(t)
			}
		}
	}
	for _, w := range workers { // some of them between a commit and what follows
		w.process.Kill()
		w.Idle = true
		w.start(t)
	}
	check(t, db)
}

// check waits until everything has happened, and then looks for what should not have.
func check(t *testing.T, db *database) {
	begin := time.Now()
	for what, query := range map[string]string{
		"messages wait in the outbox":         "SELECT count(*) FROM catga_outbox",
		"changes of accounts had no effect":   "SELECT sum(n - applied) FROM accounts",
		"orders had no effect":                "SELECT count(*) FROM orders WHERE id NOT IN (SELECT id FROM effects WHERE what = 'ordered')",
		"handlers of orders have not sent on": "SELECT count(*) FROM orders WHERE id NOT IN (SELECT id FROM effects WHERE what = 'shipped')",
	} {
		left := 1
		for end := begin.Add(2 * time.Minute); left > 0 && time.Now().Before(end); {
			time.Sleep(50 * time.Millisecond) // The database is polled.
			left = db.number(t, query)
		}
		if left > 0 {
			t.Errorf("%d %s after %v", left, what, time.Since(begin))
		}
	}
	t.Logf("%d transactions; their last effect came %v after the last fault", db.number(t, "SELECT count(*) FROM orders"), time.Since(begin))
	for what, query := range map[string]string{
		"effects of transactions that were rolled back": "SELECT count(*) FROM effects WHERE what <> 'disorder' AND id NOT IN (SELECT id FROM orders)",
		"effects happened twice":                        "SELECT count(*) FROM (SELECT id FROM effects GROUP BY what, id HAVING count(*) > 1) twice",
		"changes of accounts came in the wrong order":   "SELECT count(*) FROM effects WHERE what = 'disorder'",
	} {
		if n := db.number(t, query); n > 0 {
			t.Errorf("%d %s", n, what)
		}
	}
}
