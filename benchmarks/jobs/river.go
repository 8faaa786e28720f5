package jobs

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
	"github.com/riverqueue/river/rivertype"
)

// River has no default for its number of workers. These are the values of its README and of "river bench".
const riverWorkers, riverTunedWorkers = 100, 2000

// riverQueue is River with its pgx driver.
type riverQueue struct {
	tuned   bool
	workers int
	pool    *pgxpool.Pool
	client  *river.Client[pgx.Tx] // used only for inserting
}

func openRiver(tuned bool, workers int) func(context.Context, endpoint) (queue, error) {
	return func(ctx context.Context, at endpoint) (queue, error) {
		url := at.URL
		if tuned {
			url += fmt.Sprintf(" pool_max_conns=%d", mostSenders+4) // River needs some connections itself.
		}
		pool, err := pgxpool.New(ctx, url)
		if err != nil {
			return nil, err
		}
		client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{Logger: slog.New(slog.DiscardHandler)})
		return &riverQueue{tuned, workers, pool, client}, err
	}
}

func (r *riverQueue) send(ctx context.Context, j Job) error {
	_, err := r.client.Insert(ctx, j, nil)
	return err
}

func (r *riverQueue) sendBatch(ctx context.Context, all []Job) error {
	params := make([]river.InsertManyParams, len(all))
	for i, j := range all {
		params[i].Args = j
	}
	if r.tuned {
		_, err := r.client.InsertManyFast(ctx, params)
		return err
	}
	_, err := r.client.InsertMany(ctx, params)
	return err
}

type riverWorker struct {
	river.WorkerDefaults[Job]
	handle func(Job)
}

func (w *riverWorker) Work(_ context.Context, j *river.Job[Job]) error {
	w.handle(j.Args)
	return nil
}

func (r *riverQueue) work(ctx context.Context, handle func(Job)) (func() error, error) {
	workers := river.NewWorkers()
	river.AddWorker(workers, &riverWorker{handle: handle})
	cfg := &river.Config{Logger: slog.New(slog.DiscardHandler), Workers: workers}
	if r.tuned { // These are the settings of "river bench".
		cfg.FetchCooldown, cfg.FetchPollInterval = 2*time.Millisecond, 20*time.Millisecond
	}
	cfg.Queues = map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: r.workers}}
	client, err := river.NewClient(riverpgxv5.New(r.pool), cfg)
	if err != nil {
		return nil, err
	}
	return func() error { return client.Stop(ctx) }, client.Start(ctx)
}

func (r *riverQueue) empty(ctx context.Context) (bool, error) {
	left, err := r.client.JobList(ctx, river.NewJobListParams().First(1).
		States(rivertype.JobStateAvailable, rivertype.JobStateRunning, rivertype.JobStateRetryable))
	return err == nil && len(left.Jobs) == 0, err
}

func (r *riverQueue) clear(ctx context.Context) error {
	_, err := r.pool.Exec(ctx, "TRUNCATE river_job")
	return err
}

func (r *riverQueue) close() { r.pool.Close() }

// startRiver starts PostgreSQL with River's tables.
func startRiver(ctx context.Context, env environment) (*server, error) {
	start := startPostgres
	if env.servers > 1 {
		start = startPostgresPair
	}
	srv, err := start(ctx)
	if err != nil {
		return nil, err
	}
	if err := migrateRiver(ctx, srv.url); err != nil {
		srv.stop()
		return nil, err
	}
	return srv, nil
}

func migrateRiver(ctx context.Context, url string) error {
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return err
	}
	defer pool.Close()
	m, err := rivermigrate.New(riverpgxv5.New(pool), &rivermigrate.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	if _, err := m.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return err
	}
	_, err = pool.Exec(ctx, createAccounts)
	return err
}
