package jobs

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const getPostgres = "apt-get install postgresql"

// startPostgres starts one PostgreSQL server.
func startPostgres(ctx context.Context) (*server, error) {
	return startPrimary(ctx, "synchronous_commit=on")
}

// startPostgresPair starts a primary with a synchronous standby.
func startPostgresPair(ctx context.Context) (*server, error) {
	basebackup, err := find("pg_basebackup", getPostgres)
	if err != nil {
		return nil, err
	}
	primary, err := startPrimary(ctx, "synchronous_commit=on", "synchronous_standby_names=standby")
	if err != nil {
		return nil, err
	}
	copyData := []string{basebackup, "-D", "data", "-d", primary.url, "--checkpoint=fast", "--write-recovery-conf", "--no-sync"}
	standby, err := startPostgresFrom(ctx, copyData, "cluster_name=standby")
	if err == nil {
		primary.others = []*server{standby}
		err = awaitRow(ctx, primary.url, "SELECT FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'sync'")
	}
	if err != nil {
		primary.stop()
		return nil, fmt.Errorf("synchronous standby: %w", err)
	}
	return primary, nil
}

func startPrimary(ctx context.Context, settings ...string) (*server, error) {
	initdb, err := find("initdb", getPostgres)
	if err != nil {
		return nil, err
	}
	createData := []string{initdb, "-D", "data", "-U", "bench", "-A", "trust", "-E", "UTF8", "--no-locale", "-N"}
	return startPostgresFrom(ctx, createData, settings...)
}

// startPostgresFrom runs a command that creates the directory "data", and starts a server on that directory.
func startPostgresFrom(ctx context.Context, command []string, settings ...string) (*server, error) {
	postgres, err := find("postgres", getPostgres)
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
	if err := p.run(command[0], command[1:]...); err != nil {
		return nil, p.failed(err)
	}
	args := []string{"-D", "data", "-h", "127.0.0.1", "-p", fmt.Sprint(ports[0]), "-k", ""}
	for _, setting := range slices.Concat(settings, []string{"max_connections=300"}) {
		args = append(args, "-c", setting)
	}
	if err := p.start(postgres, args...); err != nil {
		return nil, p.failed(err)
	}
	url := fmt.Sprintf("host=127.0.0.1 port=%d user=bench dbname=postgres sslmode=disable", ports[0])
	if err := awaitRow(ctx, url, "SELECT"); err != nil {
		return nil, p.failed(err)
	}
	return p.server(url), nil
}

// awaitRow waits until a server accepts connections and a query returns a row.
func awaitRow(ctx context.Context, url, query string) error {
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return err
	}
	defer pool.Close()
	return until(ctx, func() (bool, error) { return pool.QueryRow(ctx, query).Scan() == nil, nil })
}
