package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/hibiken/asynq"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const asynqName = "default" // name of the asynq queue

type asynqQueue struct {
	tuned     bool
	redis     asynq.RedisClientOpt
	client    *asynq.Client
	inspector *asynq.Inspector
}

func openAsynq(tuned bool) func(context.Context, string) (queue, error) {
	return func(_ context.Context, url string) (queue, error) {
		redis := asynq.RedisClientOpt{Addr: url}
		return &asynqQueue{tuned, redis, asynq.NewClient(redis), asynq.NewInspector(redis)}, nil
	}
}

func (a *asynqQueue) send(ctx context.Context, j Job) error {
	data, err := json.Marshal(j)
	if err != nil {
		return err
	}
	_, err = a.client.EnqueueContext(ctx, asynq.NewTask(j.Kind(), data))
	return err
}

// sendBatch uses concurrent senders, because asynq has no batch operation.
func (a *asynqQueue) sendBatch(ctx context.Context, all []Job) error {
	jobs := make(chan Job, len(all))
	for _, j := range all {
		jobs <- j
	}
	close(jobs)
	var wg sync.WaitGroup
	failed := make(chan error, manySenders)
	for range manySenders {
		wg.Go(func() {
			for j := range jobs {
				if err := a.send(ctx, j); err != nil {
					failed <- err
					return
				}
			}
		})
	}
	wg.Wait()
	close(failed)
	return <-failed
}

func (a *asynqQueue) work(_ context.Context, handle func(Job)) (func() error, error) {
	cfg := asynq.Config{LogLevel: asynq.FatalLevel}
	if a.tuned {
		cfg.Concurrency, cfg.TaskCheckInterval = 16, 20*time.Millisecond
	}
	s := asynq.NewServer(a.redis, cfg)
	return func() error { s.Shutdown(); return nil }, s.Start(asynq.HandlerFunc(func(_ context.Context, t *asynq.Task) error {
		var j Job
		if err := json.Unmarshal(t.Payload(), &j); err != nil {
			return err
		}
		handle(j)
		return nil
	}))
}

func (a *asynqQueue) empty(context.Context) (bool, error) {
	info, err := a.inspector.GetQueueInfo(asynqName)
	return err == nil && info.Size == 0, err
}

func (a *asynqQueue) clear(context.Context) error {
	_, err := a.inspector.DeleteAllPendingTasks(asynqName)
	return err
}

func (a *asynqQueue) close() {
	_ = a.client.Close()
	_ = a.inspector.Close()
}

func startRedis(ctx context.Context, synced bool) (*server, error) {
	redis, err := find("redis-server", "apt-get install redis-server")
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
	fsync := "everysec"
	if synced {
		fsync = "always"
	}
	if err := p.start(redis, "--bind", "127.0.0.1", "--port", fmt.Sprint(ports[0]), "--save", "", "--appendonly", "yes", "--appendfsync", fsync); err != nil {
		return nil, p.failed(err)
	}
	url := fmt.Sprintf("127.0.0.1:%d", ports[0])
	client := asynq.NewClient(asynq.RedisClientOpt{Addr: url})
	defer client.Close()
	if err := until(ctx, func() (bool, error) { return client.Ping() == nil, nil }); err != nil {
		return nil, p.failed(err)
	}
	return p.server(url), nil
}
