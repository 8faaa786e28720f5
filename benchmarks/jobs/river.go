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

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

// riverQueue is River with its pgx driver.
type riverQueue struct {
	tuned  bool
	pool   *pgxpool.Pool
	client *river.Client[pgx.Tx] // used only for inserting
}

func openRiver(tuned bool) func(context.Context, string) (queue, error) {
	return func(ctx context.Context, url string) (queue, error) {
		if tuned {
			url += fmt.Sprintf(" pool_max_conns=%d", manySenders+4) // River needs some connections itself.
		}
		pool, err := pgxpool.New(ctx, url)
		if err != nil {
			return nil, err
		}
		client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{Logger: slog.New(slog.DiscardHandler)})
		return &riverQueue{tuned, pool, client}, err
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
	places := 100 // River has no default; this is the value in its README.
	if r.tuned {  // These are the settings of "river bench".
		places, cfg.FetchCooldown, cfg.FetchPollInterval = 2000, 2*time.Millisecond, 20*time.Millisecond
	}
	cfg.Queues = map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: places}}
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

// startPostgres starts PostgreSQL with River's tables.
func startPostgres(ctx context.Context, synced bool) (*server, error) {
	const get = "apt-get install postgresql"
	initdb, err := find("initdb", get)
	if err != nil {
		return nil, err
	}
	postgres, err := find("postgres", get)
	if err != nil {
		return nil, err
	}
	ports, err := bench.FreePorts(1)
	if err != nil {
		return nil, err
	}
	p, err := newProgram()
	if err != nil {
		return nil, err
	}
	if err := p.run(initdb, "-D", "data", "-U", "bench", "-A", "trust", "-E", "UTF8", "--no-locale", "-N"); err != nil {
		return nil, p.failed(err)
	}
	commit := "off"
	if synced {
		commit = "on"
	}
	if err := p.start(postgres, "-D", "data", "-h", "127.0.0.1", "-p", fmt.Sprint(ports[0]), "-k", "",
		"-c", "max_connections=300", "-c", "synchronous_commit="+commit); err != nil {
		return nil, p.failed(err)
	}
	url := fmt.Sprintf("host=127.0.0.1 port=%d user=bench dbname=postgres sslmode=disable", ports[0])
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return nil, p.failed(err)
	}
	defer pool.Close()
	if err := until(ctx, func() (bool, error) { return pool.Ping(ctx) == nil, nil }); err != nil {
		return nil, p.failed(err)
	}
	m, err := rivermigrate.New(riverpgxv5.New(pool), &rivermigrate.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, p.failed(err)
	}
	if _, err := m.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return nil, p.failed(err)
	}
	return p.server(url), nil
}
