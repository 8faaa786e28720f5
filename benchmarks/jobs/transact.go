package jobs

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// transactor is a queue that can store a job in the transaction of a change.
type transactor interface {
	// transact increments an account and stores a job, atomically.
	transact(ctx context.Context, account int, j Job) error
	// flush returns when a worker could take the jobs of all transactions so far.
	flush(ctx context.Context) error
}

// transact gives each caller an account of its own. The time includes the flush, so a relay that falls behind lowers the rate.
func (c *client) transact(ctx context.Context, o order) (answer, error) {
	q := c.queue.(transactor)
	accounts := make(chan int, o.N)
	for account := range o.N {
		accounts <- account
	}

	begin := time.Now()
	a, err := repeat(o.N, o.For, 1, func() error {
		account := <-accounts
		defer func() { accounts <- account }()
		return q.transact(ctx, account, newJob())
	})
	if err != nil {
		return a, err
	}

	err = q.flush(ctx)
	a.Took = time.Since(begin)
	return a, err
}

const accountStore = "accounts"

// stateQueue is package jobs behind state.Send.
type stateQueue struct {
	*jobQueue
	accounts *state.Store[int]
}

func openStateJobs(ctx context.Context, at endpoint) (queue, error) {
	q, err := connectCatga(ctx, at.URL, cluster.Config{})
	if err != nil {
		return nil, err
	}
	accounts, err := state.Open[int](ctx, q.node, accountStore)
	return &stateQueue{&jobQueue{messageQueue: q}, accounts}, err
}

func (q *stateQueue) transact(ctx context.Context, account int, j Job) error {
	job, err := jobs.Pack(ctx, q.node, rand.Text(), cluster.Any(), j)
	if err != nil {
		return err
	}

	_, err = q.accounts.Update(ctx, fmt.Sprint(account), func(n *int) error { *n++; return nil }, state.Send(job))
	return err
}

func (q *stateQueue) flush(ctx context.Context) error {
	bucket := wire.Cluster(clusterName).StateBucket(accountStore)
	return until(ctx, func() (bool, error) {
		_, rows, err := read.CountSubjects(ctx, q.nc, bucket.Stream(), bucket.KeySubject(wire.OutboxRowPrefix+">"))
		return rows == 0, err
	})
}

// createAccounts is the table that the transactions of River change.
var createAccounts = fmt.Sprintf("CREATE TABLE accounts (id int PRIMARY KEY, cents bigint NOT NULL); "+
	"INSERT INTO accounts SELECT generate_series(0, %d), 0", mostSenders)

func (r *riverQueue) transact(ctx context.Context, account int, j Job) error {
	return pgx.BeginFunc(ctx, r.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "UPDATE accounts SET cents = cents + 1 WHERE id = $1", account); err != nil {
			return err
		}
		_, err := r.client.InsertTx(ctx, tx, j, nil)
		return err
	})
}

func (r *riverQueue) flush(context.Context) error { return nil }
