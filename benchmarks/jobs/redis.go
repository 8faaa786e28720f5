package jobs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

// startRedis starts Redis with an append-only file, and with a replica if the environment is replicated.
func startRedis(ctx context.Context, env environment) (*server, error) {
	primary, err := startRedisProcess(ctx, "role:master", "--repl-diskless-sync-delay", "0")
	if err != nil || env.servers == 1 {
		return primary, err
	}
	host, port, _ := net.SplitHostPort(primary.url)
	replica, err := startRedisProcess(ctx, "master_link_status:up", "--replicaof", host, port)
	if err != nil {
		primary.stop()
		return nil, fmt.Errorf("replica: %w", err)
	}
	primary.others = []*server{replica}
	return primary, nil
}

// startRedisProcess starts one server, and waits until its INFO contains the line ready.
func startRedisProcess(ctx context.Context, ready string, args ...string) (*server, error) {
	path, err := find("redis-server", "apt-get install redis-server")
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
	common := []string{"--bind", "127.0.0.1", "--port", fmt.Sprint(ports[0]), "--save", "", "--appendonly", "yes", "--appendfsync", "always"}
	if err := p.start(path, slices.Concat(common, args)...); err != nil {
		return nil, p.failed(err)
	}
	url := fmt.Sprintf("127.0.0.1:%d", ports[0])
	client := redis.NewClient(&redis.Options{Addr: url})
	defer client.Close()
	// A replica rewrites its append-only file after the initial synchronization, and until then ignores SIGINT and
	// does not sync writes.
	lines := []string{ready, "aof_rewrite_scheduled:0", "aof_rewrite_in_progress:0"}
	err = until(ctx, func() (bool, error) {
		info := client.Info(ctx).Val()
		return !slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(info, line) }), nil
	})
	if err != nil {
		_ = p.cmd.Process.Kill()
		return nil, p.failed(err)
	}
	return p.server(url), nil
}

var errNotReplicated = errors.New("the replica has not confirmed the write")

// replicaWait is a hook that makes each script wait for the replica. Redis replicates asynchronously, and asynq has no
// option for WAIT. That command covers only the writes of its own connection, so it shares a pipeline with the script.
type replicaWait struct{ client *redis.Client }

// DialHook implements redis.Hook.
func (replicaWait) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessPipelineHook implements redis.Hook.
func (replicaWait) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// ProcessHook implements redis.Hook.
func (h replicaWait) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if !strings.HasPrefix(cmd.Name(), "eval") {
			return next(ctx, cmd)
		}
		timeout := waitAtMost / 2
		if deadline, ok := ctx.Deadline(); ok {
			timeout = min(timeout, max(time.Until(deadline), time.Millisecond))
		}
		pipe := h.client.Pipeline()
		if err := pipe.Process(ctx, cmd); err != nil {
			return err
		}
		wait := pipe.Do(ctx, "WAIT", 1, timeout.Milliseconds())
		if _, err := pipe.Exec(ctx); err != nil {
			return err
		}
		if replicas, _ := wait.Int(); replicas < 1 {
			return errNotReplicated
		}
		return nil
	}
}
